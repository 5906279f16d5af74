package table

import "fmt"

// Package store/space exports and documents these errors. Earlier releases identify them by their
// texts, which therefore must not change.
var (
	ErrNotFound  error = &kind{"not_found", "row not found"}
	ErrDuplicate error = &kind{"duplicate", "duplicate key"}
	ErrSchema    error = &kind{"schema", "schema mismatch"}
	ErrInvalid   error = &kind{"invalid", "invalid use of a space"}
)

// Kinds has these errors by the codes that identify them on the network.
var Kinds = map[string]error{"not_found": ErrNotFound, "duplicate": ErrDuplicate, "schema": ErrSchema, "invalid": ErrInvalid}

type kind struct{ code, text string }

func (k *kind) Error() string          { return k.text }
func (k *kind) StoreErrorKind() string { return k.code }

// Errorf returns an error of one of the kinds above.
func Errorf(of error, format string, args ...any) error {
	return fmt.Errorf("%w: %s", of, fmt.Sprintf(format, args...))
}
