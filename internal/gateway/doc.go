// Package gateway connects the network to the frontend. It serves gRPC, the SDK's own transport
// (package link), HTTP/JSON and the console's calls, and gives all four the same two guards:
//
//   - The [Gate] identifies the caller, and checks the rights of operators (gate.go).
//   - Memory admission counts each request and response against the budget of its connection,
//     before the request is decoded (memory*.go).
//
// What each rpc needs is in package method. The server for other nodes is here too, because it
// shares the codec and the accounting.
package gateway
