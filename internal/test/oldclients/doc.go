// Package oldclients tests that the command line, the examples and the SDKs of every release work with the
// server and the module of the working tree, except for what docs/upgrading.md lists.
//
// It builds the releases from git history, so it runs only with -releases, which `make old-clients` sets.
package oldclients
