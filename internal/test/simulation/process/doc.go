// Package process runs a program in virtual time, and divides its goroutines into processes that can be paused.
//
// It works only with the runtime of package patch and the build tag "simulation". Without them it still compiles, so that the
// simulator is vetted like other code, but Run fails.
package process
