// Package archtest verifies the structure of the repository. Its tests fail if a package imports
// something from a higher layer, if the SDK imports server code, or if a package has no layer or no
// package comment. They also refuse an if whose header hides an unrelated statement.
//
// layers.go lists the layers, and docs/design/architecture.md explains them. Their check reads only import
// clauses and ignores build tags, so it also covers code for other systems.
package archtest
