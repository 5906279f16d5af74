// Package silence closes connections on which the other side has stopped answering.
//
// TCP takes minutes to give up on a connection whose packets are lost. And when the network heals, its backoff keeps the
// connection still for up to as long again, while a new one would work at once.
//
// A [Conn] looks at bytes, not at messages, so it works under any protocol that can ask for an answer, and a large message
// that takes long is no silence.
package silence
