// Package wire encodes and decodes the calls on the hot path by hand: each caller of Add encodes its own task, a batched request only
// concatenates the pieces, and nothing is allocated per task. Tests check the bytes against the generated code, and
// go test -bench Wire ./internal/client/... compares the costs.
package wire
