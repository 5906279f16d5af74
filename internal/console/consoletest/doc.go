// Package consoletest starts a real node with its console, and visits that like a browser without scripts.
package consoletest
