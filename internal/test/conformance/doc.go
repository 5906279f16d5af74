// Package conformance holds every SDK to docs/reference/protocol.md. Its tests run the real server, a proxy that records requests
// and injects faults, and an adapter process for each language in languages_test.go.
//
//	SWITCHYARD_PYTHON=/path/to/python go test ./internal/test/conformance
//
// Scenarios judge by the server's state and by recorded requests. Leases last an hour unless they are the subject, so
// nothing passes because a lease has expired, and nothing fails because the machine is slow.
package conformance
