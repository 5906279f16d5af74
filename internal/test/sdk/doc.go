// Package sdk tests the Go SDK against real servers. These tests are not in the SDK's own package
// because go mod tidy follows the imports of tests: every program that uses the SDK would get the
// server's dependencies in its go.sum.
package sdk
