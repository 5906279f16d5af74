// Package rpc has what all calls of a client share: its connections, its retries, and what it knows about the server.
package rpc
