// Package server runs a node. It reads the configuration, connects the storage
// engine, the store, the router, the task queues and the frontend, and serves
// all protocols on one port. A second port, the admin address, also serves
// operators' calls.
//
// The first bytes of a connection determine its protocol: gRPC, the protocol of
// the Go SDK (package internal/link), or HTTP. The HTTP server has the JSON
// API, /openapi.json, /healthz, /readyz and /metrics and, if enabled,
// /debug/pprof. All protocols call the same frontend.
package server
