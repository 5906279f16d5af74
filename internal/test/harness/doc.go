// Package harness builds the switchyard program and runs it as real processes, for tests and for measuring programs.
//
//	c := harness.StartCluster(t, harness.Layout{Members: 3})
//	c[0].Kill()
//	out, err := c[1].Run(ctx, "queue", "list")
//
// A Cluster consists of Nodes, and each start of a Node is a Process. Any other program, such as a worker or a proxy, can be
// a Process too. Functions that take a testing.TB clean up when the test ends, and show the logs if it has failed.
//
// No child sees the user's SWITCHYARD_ variables or profiles. On Linux, a Process ends with the one that started it, even
// if that is killed.
//
// The package imports nothing of the server, so it can run any release, and other modules can use it cheaply.
package harness
