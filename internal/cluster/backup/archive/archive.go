package archive

import (
	"errors"
	"fmt"
	"sync/atomic"
)

// Archive is the backups in one location.
type Archive struct {
	Location Location
	// Key is that of new backups, and of those that are read. Nil for none.
	Key *Key
	// Notify is told of anything that a user should know and that is no error. It may be nil.
	Notify func(string)

	// Progress counts the bytes of rows that were written or read. It may be read from any goroutine.
	Progress atomic.Int64

	hurried   bool // fails instead of waiting for a lock
	partBytes int  // see the constant of that name; tests set a smaller one
}

func (a *Archive) notify(format string, args ...any) {
	if a.Notify != nil {
		a.Notify(fmt.Sprintf(format, args...))
	}
}

// Kinds of errors, for errors.Is.
var (
	// ErrNotFound: there is no such backup.
	ErrNotFound = errors.New("no such backup")
	// ErrDamaged: a file of the backup is missing or has changed.
	ErrDamaged = errors.New("damaged backup")
	// ErrRefused: the backup needs another key or a newer program, or the request is ambiguous.
	ErrRefused = errors.New("refused")
)

// kindError is an error of a kind, with its own text.
type kindError struct {
	kind error
	text string
}

func (e kindError) Error() string { return e.text }
func (e kindError) Unwrap() error { return e.kind }

func errorOf(kind error, format string, args ...any) error {
	return kindError{kind, fmt.Sprintf(format, args...)}
}
