package switchyard

import (
	"errors"
	"math/big"
	"math/rand"
	"testing"
	"testing/quick"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
)

func TestStrictJSON_aTypedValueArrivesAsItWasSent(t *testing.T) {
	type line struct {
		Name  string
		Cents *int64
		Share float32
	}
	type order struct {
		Lines []line
		ByID  map[uint64]line
		Data  []byte
		Place [2]float64
	}
	same := func(sent order) order { return sent }
	carried := func(sent order) order {
		task, err := NewTaskWith(StrictJSON, "k", sent)
		require.NoError(t, err)
		require.True(t, task.JSON)
		got, err := decodePayload[order](StrictJSON, &Job{Payload: task.Payload})
		require.NoError(t, err)
		return got
	}
	require.NoError(t, quick.CheckEqual(same, carried, &quick.Config{Rand: rand.New(rand.NewSource(1))}))
}

func TestStrictJSON_namesWhatWouldChange(t *testing.T) {
	type plan string
	type account struct {
		At      time.Time
		Sum     *big.Int
		Tags    []string `json:",omitempty"`
		Skipped int      `json:"-"`
		cents   int
	}
	for path, values := range map[string][]any{
		"":        {nil, &account{At: time.Now(), Sum: big.NewInt(7), Tags: []string{}, Skipped: 1}, map[string]any{"a": 1, "b": []plan{"pro"}, "c": nil, "d": []int(nil)}},
		"$":       {"\xff"},
		"$.cents": {account{cents: 1}},
		"$.At":    {account{At: time.Now().In(time.FixedZone("", 3208))}},
		"$[0]":    {[]any{int64(1<<53 + 1)}, []any{time.Now()}, []any{[]byte("a")}, []any{account{}}},
		"$[0][7]": {[]any{map[int]any{7: nil}}},
	} {
		for _, value := range values {
			_, err := StrictJSON.Marshal(value)
			if path == "" {
				require.NoError(t, err)
			} else {
				require.EqualError(t, err, path+" would not arrive as it is", "%v", value)
			}
		}
	}
}

func TestStrictJSON_onlyAnUnknownFieldIsRetried(t *testing.T) {
	for payload, dead := range map[string]bool{`{"Order": 7, "Cents": 500}`: false, `{"Order": "7"}`: true} {
		_, err := decodePayload[struct{ Order int }](StrictJSON, &Job{Payload: []byte(payload)})
		verdict, ok := errors.AsType[*taskerr.Marked](err)
		require.True(t, ok)
		require.Equal(t, dead, verdict.NotRetryable, payload)
	}
}
