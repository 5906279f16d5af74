// Package server runs a Switchyard node inside your program: create it from a [Config] with [New],
// serve with [Server.Run], and change its settings with [Server.Reload].
//
// A node serves all protocols on one port. The first bytes of a connection select gRPC, the
// transport of the Go SDK, or HTTP. HTTP has the JSON API, /openapi.json, /healthz, /readyz,
// /metrics and, if enabled, /debug/pprof. A second port, the admin address, also serves operators.
package server
