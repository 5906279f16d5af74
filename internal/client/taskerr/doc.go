// Package taskerr has the errors by which a handler and its worker tell each other how an attempt ends. The SDK documents those
// that it exports.
package taskerr
