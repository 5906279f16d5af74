// Package calls serves requests that wait for a worker's answer.
//
// They are never stored: a call
// lives in the memory of one partition's owner for as long as its caller waits.
//
// A call that finds no poll in its partition goes up the tree at once, and one poll of
// each partition is forwarded upwards, so both meet at the root at the latest; only there
// do calls wait. What is forwarded is proxied: the answer goes back the same way.
package calls
