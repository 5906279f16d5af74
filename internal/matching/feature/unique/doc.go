// Package unique decides what happens to an add with a unique value, given the tasks and windows that already claim that
// value: whether it is dropped, replaces a task or debounces it (unique.go), and in which order such tasks run (turns.go).
//
// It is pure. rows/unique.go stores the claims, and partition/unique*.go reads them and carries out the decision.
package unique
