// Package oldclients tests that the command line and the examples of every release work with the
// server and the module of the working tree, except for what docs/upgrading.md lists.
//
// It builds the releases from git history, so it runs only on request:
//
//	go test ./internal/test/oldclients -releases
package oldclients
