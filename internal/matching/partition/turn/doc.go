// Package turn has what a partition tells its parts about the present turn.
package turn
