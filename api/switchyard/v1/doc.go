// Package switchyardv1 has the messages and services of the protocol. Except for deprecated.go,
// `make proto` generates it from proto/switchyard/v1.
package switchyardv1
