// Package upgrade tests that what a release has stored opens whole in today's program.
//
// For each commit of internal/test/releases, testdata has the data of a single node that uses every stored feature, and a
// report of what the release said about it. The data is a directory, a backup of it and a dump of PostgreSQL, as far as the
// release had those. The program must say the same, and deliver every task. It must also relay the outbox in the dump of an
// application's database.
//
// `make record-release` writes the files of a release, which never change afterwards. `make upgrades` also tries new ones,
// written by programs from git history. A new stored feature gets a part in fill_test.go, from the release that has it.
// Upgrades of clusters are scenarios of internal/test/faults.
package upgrade
