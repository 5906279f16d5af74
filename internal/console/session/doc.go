// Package session remembers who is signed in to the console. Sessions are kept in the memory of one node, so that
// credentials never go to a disk or back to a browser.
package session
