package taskcmd

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/bulkadd"
)

var errJSONArray = errors.New("this is a JSON array, but --jsonl needs one object per line; convert it with: jq -c '.[]'")

// jsonLines refuses a stream that is one array over many lines. Line by line, all but its last element would be rejected.
type jsonLines struct {
	bulkadd.Source
	begun bool
}

func (l *jsonLines) Next() (bulkadd.Item, error) {
	item, err := l.Source.Next()
	if err == nil && !l.begun && opensArray(item.Data) {
		return bulkadd.Item{}, errJSONArray
	}
	l.begun = true
	return item, err
}

// opensArray reports whether a line is the beginning of an array that goes on.
func opensArray(line []byte) bool {
	return bytes.HasPrefix(bytes.TrimSpace(line), []byte("[")) && errors.Is(json.NewDecoder(bytes.NewReader(line)).Decode(new(json.RawMessage)), io.ErrUnexpectedEOF)
}
