// Package unique decides what happens to an add with a unique value, given the tasks and windows that already claim that
// value: whether it is dropped, replaces a task or debounces it (unique.go), and in which order such tasks run (turns.go).
//
// It is pure. Package claims keeps the index of values, and partition/unique*.go carries out the decision.
// Rule.Start computes when a debounced task starts, and partition/unique_replace.go adjusts that to its own time and deadline.
// To test a debounce, run this in internal/matching:
//
//	go test ./feature/unique ./partition -run 'Debounce|TestPartition_scripts/unique_replace'
package unique
