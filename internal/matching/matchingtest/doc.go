// Package matchingtest has what the tests of several features share: a [Fixture], which is an engine over a real store, clusters
// of them, and helpers for the calls of clients. A helper that one feature alone needs belongs to that feature's tests.
//
// [InBubble] runs a test in virtual time. A package that uses the fixture calls [Main] from its TestMain.
package matchingtest
