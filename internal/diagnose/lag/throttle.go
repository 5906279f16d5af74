package lag

import "time"

// Throttle divides the ready tasks by whether more workers could start them sooner.
type Throttle struct {
	// Tasks are lined up behind the rate limits of their fairness keys. Others are the remaining ready tasks.
	Tasks, Others int64
	// Rate is the sum of the limits of these keys, in tasks per second. ForGood is true if one of them is 0.
	Rate    float64
	ForGood bool
}

// pileUpTime is the assumed time over which the waiting tasks of other keys piled up.
const pileUpTime = 30 * time.Second

// throttled reports whether the limits of fairness keys are why most tasks wait: the workers could do what these let
// through, and the tasks of other keys are not late. Whether a poll happens to wait does not matter.
func (q *queue) throttled() bool {
	t := q.Throttle
	capacity := max(q.CompleteRate+q.FailRate, float64(q.Workers)*q.PerWorker)
	return t.Tasks > t.Others && capacity >= 0.9*t.Rate && float64(t.Others) <= capacity*q.LateAfter.Seconds()
}

// throttledNeed returns how many tasks per second the workers should be able to do, if those behind the limits of
// fairness keys count only at the rate that these let through.
func (q *queue) throttledNeed() float64 {
	t := q.Throttle
	// Adds are not counted by key. Those of the other keys are either being done or piling up.
	others := max(q.CompleteRate-t.Rate, 0) + float64(t.Others)/pileUpTime.Seconds()
	return (t.Rate+min(others, q.arrivals()))/occupancy + float64(t.Others)/q.DrainTime.Seconds()
}

// throttledSeconds returns the least time that the limits of fairness keys take to let their tasks through.
func (q *queue) throttledSeconds() float64 {
	if q.Throttle.Rate <= 0 {
		return 0
	}
	return float64(q.Throttle.Tasks) / q.Throttle.Rate
}
