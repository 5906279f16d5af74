// Package guides tests the examples in docs/guides. It takes them from the pages, runs each against a server of its own, and
// compares what they print with the output that the page shows.
//
// The Python and TypeScript examples need SWITCHYARD_PYTHON and SWITCHYARD_NODE, which `make no-race` sets. The types of the
// TypeScript examples are checked by the tests of that SDK.
package guides
