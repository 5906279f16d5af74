package errorgroup

import "time"

// Status says whether a group needs attention. The numbers are those of ErrorStatus in the API, and put the most
// urgent first.
type Status int32

// The statuses.
const (
	Failing Status = iota + 1
	Quiet
	Resolved
	Ignored
)

// A group is quiet when no failure has come for quietGaps times the usual gap between its failures, and for at least minQuiet.
const (
	quietGaps = 10
	minQuiet  = int64(time.Hour)
)

// Mark is what an operator has said about a group. The zero value is no mark.
type Mark struct {
	Status Status // Resolved or Ignored
	At     int64  // unix nanoseconds
}

// Status returns the status of the group at now, in unix nanoseconds. cameBack says that it has failed again after it
// was resolved. Comparing the times here spares every failure from having to look for a mark and remove it.
func (g *Group[T]) Status(mark Mark, now int64) (s Status, cameBack bool) {
	cameBack = mark.Status == Resolved && g.Newest.At > mark.At
	if mark.Status != 0 && !cameBack {
		return mark.Status, false
	}
	gap := (g.Newest.At - g.Earliest) / max(g.Tasks()-1, 1)
	if silence := now - g.Newest.At; silence >= minQuiet && silence/quietGaps >= gap {
		return Quiet, cameBack
	}
	return Failing, cameBack
}
