// Package testenv keeps the settings of whoever runs the command's tests out of them. Those settings would change
// what the tests see, and could send their calls to a real server.
package testenv
