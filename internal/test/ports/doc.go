// Package ports reserves loopback addresses for tests.
//
// A port that a test has closed can go to any process a moment later, even as the source port of an outgoing connection.
// So a test takes its address from here if it listens there more than once, tells it to a server that has yet to start, or
// expects connections to it to be refused. One that listens once needs only "127.0.0.1:0".
//
// The ports lie below those that systems hand out, so nobody gets one by chance, for TCP or for UDP, which gossip needs too.
// On Linux a socket that is bound but does not listen also keeps other tests from choosing the same. Elsewhere they can, if
// they draw it while nobody listens there.
package ports
