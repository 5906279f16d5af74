// Package errclass tells what the error of a call means to the Go SDK: whether the call may succeed soon, and whether
// it may have taken effect.
package errclass
