package partition_test

import (
	"math"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers/handlerrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// simHandler is what bounds the number of messages to a task's failure handler.
type simHandler struct {
	hasHandler bool
	deaths     int   // that were seen
	deadAt     int64 // of the last of them
	redrives   int   // that were asked for
}

// failureMessages counts the messages to failure handlers by task. The simulation never empties an outbox.
func (s *sim) failureMessages(r *partitiontest.Runner) map[routing.TaskID]int {
	all, err := rows.Messages(s.Store, r.UID, rows.TaskStream(r.ID.Queue), 0, math.MaxInt, math.MaxInt)
	require.NoError(s.t, err)
	counts := map[routing.TaskID]int{}
	for _, m := range all {
		_, body, err := m.Failure()
		if err != nil || body.Handler() == nil {
			s.fatalf("message %d lacks the body of a task with a handler: %v", m.Number, err)
		}
		counts[body.ID]++
	}
	return counts
}

// checkHandler checks that each death and each expiry has left one message, and nothing else has.
func (s *sim) checkHandler(st *simTask, f *rows.Found, messages int) {
	if !st.hasHandler {
		return
	}
	least, most := st.deaths, st.redrives
	switch {
	case f.Ended == rows.EndingExpired:
		s.reached["a task with a handler expires"] = true
		least, most = 1, 1
	case f.Gone && f.Ended != rows.EndingNone:
		most++ // It may have been dead when it was removed.
	case f.State == rows.StoredDead:
		s.reached["a task with a handler dies"] = true
		if f.DeadAt != st.deadAt {
			st.deadAt = f.DeadAt
			st.deaths++
		}
		least = st.deaths
		most++
	}
	if messages < least || messages > most {
		s.fatalf("the handler of task %v has %d messages, not %d to %d", st.id, messages, least, most)
	}
}

// withdraw is a round of the job Withdraw. It finds each handler either running or finished.
func (s *sim) withdraw(r *partitiontest.Runner, j partition.Job) {
	owner := r.Partition
	end := &partition.EndWithdrawals{}
	var states []handlerrules.State
	r.Find(func(v rows.View, look uint64) partition.AnyRequest {
		var all []*rows.Withdrawal
		require.NoError(s.t, rows.EachWithdrawal(v, r.UID, &rows.Withdrawal{}, func(w *rows.Withdrawal) bool {
			s.reached["a redriven task waits for its handler"] = true
			all = append(all, w)
			states = append(states, []handlerrules.State{handlerrules.Running, handlerrules.Finished}[s.rng.IntN(2)])
			return true
		}))
		ended, err := handlerrules.End(v, r.UID, all, states)
		require.NoError(s.t, err)
		end.Look = look
		end.Ended = ended
		return end
	}, func() {
		s.Clock.After(50*time.Millisecond, func() {
			if r.Partition != owner {
				return
			}
			checkIn := &partition.CheckIn{Job: j, Idle: len(states) == 0}
			r.Call(checkIn, func() {
				if checkIn.Err == nil && !checkIn.Ended {
					s.withdraw(r, j)
				}
			})
		})
	})
}
