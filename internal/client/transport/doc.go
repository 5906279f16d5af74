// Package transport carries the calls of the Go SDK: it balances over addresses, follows hints, chooses between link and gRPC,
// sends and renews credentials, and recognises the answers of a proxy.
package transport
