// Package lengthrules decides what a limit on the tasks of a whole queue means for each of its partitions. Fixed shares would
// not do, because all tasks of one key are in one partition.
package lengthrules
