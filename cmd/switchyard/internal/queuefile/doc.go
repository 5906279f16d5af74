// Package queuefile reads and writes the file of "queue apply" and "queue export". It knows the keys and their types, and
// where in the file each stands. Whether a value is allowed is for the server to say. It does no I/O.
package queuefile
