// Package guarded reads and writes rows that belong to no partition, and so have no range ID to fence their writers. A write takes
// effect only if one row is still as its writer has read it.
package guarded
