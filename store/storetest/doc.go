// Package storetest runs a store in memory, for tests and examples.
package storetest
