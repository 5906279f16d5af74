package tuple

import (
	"bytes"
	"encoding/hex"
	"math"
	"math/big"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func ascending[T any](t *testing.T, values ...T) {
	t.Helper()
	for i, v := range values {
		b := Marshal(v)
		back, err := Unmarshal[T](b)
		require.NoError(t, err)
		require.Equal(t, v, back)
		for _, less := range values[:i] {
			require.Negative(t, bytes.Compare(Marshal(less), b), "%v, %v", less, v)
			require.False(t, bytes.HasPrefix(b, Marshal(less)), "%v, %v", less, v)
		}
	}
}

func TestEncode_bytesSortLikeValues(t *testing.T) {
	ascending(t, false, true)
	ascending[int64](t, math.MinInt64, -256, -1, 0, 255, math.MaxInt64)
	ascending[uint64](t, 0, 255, 256, math.MaxUint64)
	ascending(t, math.Inf(-1), -2.5, -1e-300, 0, 1e-300, 3, math.Inf(1))
	ascending(t, "", "\x00", "\x00\x00", "\x00\x01", "\x00\xff", "a", "a\x00", "ab", "\xff")
	ascending(t, time.Time{}, time.Unix(-1, 5).UTC(), time.Unix(0, 0).UTC(), time.Unix(0, 1).UTC())
	ascending(t, nil, new(-1), new(0))
	ascending(t, nil, []string{""}, []string{"", "z"}, []string{"a"})
	ascending(t, [2]byte{0, 9}, [2]byte{1, 0})
	require.Equal(t, Marshal(0.0), Marshal(math.Copysign(0, -1)))
}

type sample struct {
	New   *float32 `space:",since=2"`
	Small int8
	Tags  map[string]bool
	Lists [][]byte
}

var full = sample{new(float32(1)), -1, map[string]bool{"b": true, "a": false}, [][]byte{{0}}}

func TestEncode_neverChanges(t *testing.T) {
	require.Equal(t, "7fffffffffffffff"+"0161000100016200010100"+"0100ff000100"+"01bff0000000000000", hex.EncodeToString(Marshal(full)))
}

func TestEncode_refusesWhatItWouldLose(t *testing.T) {
	type list struct{ Next *list }
	for _, v := range []any{big.Int{}, list{}, []any{}, [2]int{}, 1i} {
		_, err := Describe(reflect.TypeOf(v), Latest)
		require.Error(t, err, "%T", v)
	}
	for _, v := range []any{full, math.NaN()} {
		_, err := Encode(reflect.ValueOf(v), 1)
		require.Error(t, err, "%v", v)
	}
	for _, c := range [][2]any{{-1, uint64(0)}, {uint64(1 << 63), 0}, {128, int8(0)}, {1.5, 0}, {65, ""}, {nil, 0}, {"1", new(0)}, {1e300, float32(0)}} {
		_, err := Convert(c[0], reflect.TypeOf(c[1]))
		require.Error(t, err, "%v", c)
	}
}

func FuzzUnmarshal(f *testing.F) {
	b := Marshal(full)
	for i := range b {
		f.Add(b[:i+1])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if v, err := Unmarshal[sample](b); err == nil {
			_, err := Unmarshal[sample](Marshal(v))
			require.NoError(t, err)
		}
	})
}
