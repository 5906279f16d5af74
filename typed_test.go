package switchyard

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

// lookup is a struct whose JSON is a map.
type lookup struct{ Byname map[string]int }

func (l *lookup) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &l.Byname) }

func TestWithoutValues_namesDeclaredFieldsButNoKeyOfAMap(t *testing.T) {
	type Line struct {
		Total int `json:"total,omitempty"`
	}
	type order struct {
		Line
		Lines   []*Line         `json:"lines"`
		ByEmail map[string]Line `json:"by_email"`
		ByID    map[int]int
		Lookup  lookup
	}
	for payload, want := range map[string]string{
		`"secret"`:                            "it has a value that is not of the type switchyard.order",
		`{"total":"secret"}`:                  "total has a value that is not of the type int",
		`{"lines":[{},{"TOTAL":"secret"}]}`:   "lines.total has a value that is not of the type int",
		`{"by_email":{"a.b":{"total":true}}}`: "by_email has a value that is not of the type int",
		`{"ByID":{"secret":1}}`:               "ByID has a value that is not of the type int",
		`{"Lookup":{"secret":true}}`:          "has a value that is not of the type int",
	} {
		err := withoutValues[*order](json.Unmarshal([]byte(payload), new(order)))
		require.ErrorContains(t, err, want, payload)
		require.NotContains(t, err.Error(), "secret")
	}
}
