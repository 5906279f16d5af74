// Package divert lets package outbox store a task elsewhere than on the server, without a public hook in the SDK.
package divert
