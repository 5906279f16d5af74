// Package releases lists the numbers and commits of the releases, and gets their sources and programs from git history for tests
// of compatibility.
package releases
