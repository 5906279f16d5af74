// Package unique decides what happens to an add with a unique value, given the tasks and windows that already claim that
// value: whether it is dropped, replaces a task or debounces it (unique.go), and in which order such tasks run (turns.go).
//
// It is pure. Package claims keeps the index of values, and partition/unique*.go carries out the decision.
package unique
