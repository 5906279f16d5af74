// Package transport carries the calls of the Go SDK: it resolves a list of addresses, chooses between link and gRPC,
// sends and renews credentials, and recognises the answers of a proxy.
package transport
