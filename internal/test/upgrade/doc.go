// Package upgrade tests that what a release has stored opens whole in today's program.
//
// For each commit of internal/test/releases, testdata has the data directory of a single node that uses every stored
// feature, and a report of what the release said about it. The program must say the same, and deliver every task.
//
//	go test ./internal/test/upgrade                            # the stored directories
//	go test ./internal/test/upgrade -releases                  # also new ones, by programs from git history
//	go test ./internal/test/upgrade -run Store -store COMMIT   # writes the files of a new release
//
// The files of a release never change. A new stored feature gets a part in fill_test.go, from the release that has it.
// Upgrades of clusters are scenarios of internal/test/faults.
package upgrade
