// Package queue simulates the queues of a large cluster in virtual time. Spread shows how
// partitions are distributed over a thousand nodes, and how many move when a node is lost. Drain
// shows how a backlog is drained. Day shows how the number of partitions follows the load of a day.
//
// The decisions are made by the code that also runs in a node: the hash ring, matching/routing,
// matching/feature/autoscale/scaling, and the state machine of a partition, which partitiontest drives. Only time, the
// store and the network are simulated. The same seed always gives the same result.
package queue
