// Package port accepts the connections of one listening address and hands each to the
// server of the protocol that it speaks: gRPC, the protocol of package link, or HTTP/1.
// With certificates it does the TLS handshakes first, so all three work encrypted on the
// same port.
//
// It also keeps unauthenticated clients from using up the connections of a node. Their number is limited,
// in all and per address. When a limit is reached, connections on which nothing has been
// asked give way to new ones, so whoever opens thousands of silent connections locks nobody
// out. If there are few of those, the owner with the most connections gives way. Unfinished
// handshakes and headers, large headers and the calls of unauthenticated clients count against the memory budget.
package port
