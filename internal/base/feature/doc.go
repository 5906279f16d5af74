// Package feature defines the feature levels, and which features each of them brings.
//
// A cluster stores one level. Its nodes write only the commands, rows and messages of that level, so programs of
// different versions can run together, and a node can go back to its earlier version. An operator raises the level once
// every node supports the new one, and from then on older programs are kept out. docs/upgrading.md has the procedure.
//
// Every change to stored data or to messages between nodes takes a level that no release has, and the code that writes the
// new form asks for it. CONTRIBUTING.md lists the steps.
package feature
