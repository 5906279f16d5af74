// Package releases names the released commits, and gets their sources and programs from git history for tests
// of compatibility.
package releases
