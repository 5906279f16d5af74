package recorded

import (
	"math/rand/v2"

	switchyardv1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Work is what a worker means to do with the tasks of a poll.
type Work struct {
	Complete []*switchyardv1.LeasedTask
	Fail     []*switchyardv1.LeasedTask // to be retried
	Dead     []*switchyardv1.LeasedTask // failed for good
	Release  []*switchyardv1.LeasedTask
	Extend   []*switchyardv1.LeasedTask // and complete later
}

// Plan completes most tasks. With some each other thing happens that may happen to a task; two in a hundred are
// in no list, as if their worker had vanished.
func Plan(rnd *rand.Rand, tasks []*switchyardv1.LeasedTask) (w Work) {
	for _, task := range tasks {
		switch p := rnd.IntN(100); {
		case p < 2:
			// Its lease has to run out.
		case p < 5:
			w.Fail = append(w.Fail, task)
		case p < 6:
			w.Dead = append(w.Dead, task)
		case p < 9:
			w.Release = append(w.Release, task)
		case p < 11:
			w.Extend = append(w.Extend, task)
		default:
			w.Complete = append(w.Complete, task)
		}
	}
	return w
}
