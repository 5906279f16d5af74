// Package stack gives a new goroutine the stack that it is going to need.
//
// A goroutine starts with a small stack, which the runtime doubles whenever it is full. Each time it has to walk and adjust every
// frame, and deep in a call that takes longer than the call's own work. With only a frame or two on the stack, it costs almost nothing.
package stack
