// Goadapter lets the conformance suite drive the Go SDK. docs/reference/protocol.md describes its commands and handlers.
package main
