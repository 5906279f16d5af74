// Package stepkey makes the idempotency keys of steps and the addresses of waits, on which SDKs and servers must agree.
// docs/reference/protocol-steps.md defines both.
package stepkey
