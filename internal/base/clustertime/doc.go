// Package clustertime is the time by which a node of a cluster decides: that of its machine while most other nodes agree with
// it, and theirs otherwise.
//
// A clock notices at each reading that the machine's has been set, and goes on by the monotonic clock. So a wrong time never
// reaches a decision, not even before the nodes have compared their clocks. Package membership does that, and then tells the
// clock what to follow.
package clustertime
