// Package sockets is where a node opens its TCP connections, so that tests can give it a network in memory.
package sockets
