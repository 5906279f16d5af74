// Package link carries unary calls over a connection with as little between caller
// and handler as can be. It is the Go client's way to its servers, and a node's
// way to the partitions of another; everything else uses gRPC on the same ports.
//
// Why it exists: a call over grpc-go passes five goroutines and makes three HTTP/2
// frames each way. That is a large part of an add's time on a fast disk.
// Here the caller writes its request itself, the goroutine that
// reads a request runs its handler, and the handler's goroutine writes the answer.
// With a [Starter], a call needs no goroutine at all.
// go test -bench Call compares the two.
//
// # The protocol
//
// The client opens with [Preface] and a ping; the server answers with the same preface. Then both
// send frames. All numbers are big endian.
//
//	length 4 | kind 1 | call 8 | rest          length counts everything behind itself
//
//	1 request   rest: timeout 4 (ms, 0 for none) | method length 1 | method | message
//	2 response  rest: message
//	3 error     rest: google.rpc.Status
//	4 cancel    the client gives the call up
//	5 ping      answered by
//	6 pong      with the same call number
//	7 goaway    the server takes no more calls on this connection
//	8 auth      rest: the authorization of the client's later requests
//
// Messages are protobuf, methods are named as in gRPC ("/package.Service/Method"),
// and errors are gRPC statuses, so generated clients and servers work unchanged: a
// [Client] is a grpc.ClientConnInterface and a [Server] a grpc.ServiceRegistrar.
// Streaming calls are not carried.
//
// A client pings when it has sent or received nothing for [pingAfter]; either side gives a
// connection up on which nothing came for [deadAfter]. The server of a shared connection also sends pongs
// unasked while it reads a lot, for clients that give up much sooner.
package link
