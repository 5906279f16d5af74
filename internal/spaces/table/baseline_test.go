package table

import (
	"fmt"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/spaces/table/tuple"
	"github.com/switchyard-dev/switchyard/internal/test/baseline"
)

// The samples never change, since the baseline has their bytes.
func TestBaseline_ofRowsAndTheirFields(t *testing.T) {
	row := Row{Hash: 7, Fields: [][]byte{[]byte("one"), nil, []byte("three")}}
	schema := state{&decoded{raw: "schema"}, []build{{"space", "index", []byte("from")}}}
	lines := []string{fmt.Sprintf("row: %x", row.encode()), fmt.Sprintf("schema: %x", schema.encode())}
	type nested struct {
		Name string
		Next *int64
	}
	for _, field := range []any{
		true, int8(-3), int32(-4), int64(-5), uint16(6), uint64(7), float32(1.5), -2.5, "a\x00b", []byte{0, 1}, [2]byte{8, 9},
		[]string{"a", "b"}, nested{"name", new(int64)},
	} {
		lines = append(lines, fmt.Sprintf("%T: %x", field, tuple.Marshal(field)))
	}
	baseline.Check(t, "table", lines)
}
