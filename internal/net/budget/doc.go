// Package budget limits the memory that clients can make a node use, and the effort that they can make it waste.
//
// A node has one [Pool], and each connection an [Account] in it. Two kinds of memory are counted, and neither can take the
// other's share:
//
//   - Transfers wait for the client: requests that are still arriving, and responses that have not been read. The client decides
//     how long that takes, so the only way to get this memory back is to close the connection. The same goes for large
//     headers of open calls, and for the calls of unauthenticated clients.
//   - Work waits for the node: decoded requests, and room for their responses. It ends by itself, so it is enough to refuse more.
//     Calls that need room for their responses take turns for a part of it.
//
// Large requests may fill only three quarters of a share, so that small ones still succeed during a flood. When transfers
// fill theirs, the owner that holds the most loses connections, its slowest first.
//
// Refusing a request takes processor time, so each address may cause only so many refusals a second. Beyond that, the connections
// that cause them pause, and so do new ones from that address. Its other connections are not affected.
package budget
