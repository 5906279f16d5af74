package table

import (
	"errors"
	"fmt"
)

// Package store/space exports and documents these errors. Their texts identify them on the network.
var (
	ErrNotFound  = errors.New("row not found")
	ErrDuplicate = errors.New("duplicate key")
	ErrSchema    = errors.New("schema mismatch")
	ErrInvalid   = errors.New("invalid use of a space")
)

// Errorf returns an error of one of the kinds above.
func Errorf(kind error, format string, args ...any) error {
	return fmt.Errorf("%w: %s", kind, fmt.Sprintf(format, args...))
}
