package apierr

import (
	"fmt"
	"runtime/debug"
)

// PanicError is a panic that was caught.
type PanicError struct {
	Value any
	Stack []byte
}

func (p *PanicError) Error() string { return fmt.Sprintf("panic: %v", p.Value) }

// Caught makes an error of what recover returned.
func Caught(value any) *PanicError { return &PanicError{value, debug.Stack()} }
