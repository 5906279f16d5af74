// Package relay passes TCP connections on, with a delay in each direction. Unlike netem, it needs no privileges and no
// change to the machine's network.
package relay
