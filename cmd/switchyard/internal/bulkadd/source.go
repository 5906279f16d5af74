package bulkadd

import (
	"io"

	"github.com/switchyard-dev/switchyard/internal/base/input"
)

// Item is one piece of the stream.
type Item struct {
	// Number is the position in the stream, starting at 1.
	Number int64
	Data   []byte
}

// Source yields the items of a stream. Next returns io.EOF after the last one. The caller owns each item's data.
type Source interface {
	Next() (Item, error)
}

// Lines is a Source with an item for each line.
type Lines struct {
	In *input.Lines
	// Skip, if set, says which lines are no items.
	Skip func(line []byte) bool
}

func (l Lines) Next() (Item, error) {
	for {
		line, err := l.In.Next()
		if err != nil || l.Skip == nil || !l.Skip(line) {
			return Item{Number: l.In.Number(), Data: line}, err
		}
	}
}

// Strings is a Source of a fixed list.
func Strings(words []string) Source { return &list{words: words} }

type list struct {
	words []string
	next  int
}

func (l *list) Next() (Item, error) {
	if l.next == len(l.words) {
		return Item{}, io.EOF
	}
	l.next++
	return Item{Number: int64(l.next), Data: []byte(l.words[l.next-1])}, nil
}
