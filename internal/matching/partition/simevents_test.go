package partition_test

import (
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// newID makes an id as clients do, whose clocks differ. Ids need not be ordered by time.
func (s *sim) newID() routing.TaskID {
	id := s.NewID()
	if s.rng.IntN(5) == 0 {
		for i := range 8 {
			id[i] = byte(s.rng.Uint32())
		}
	}
	return id
}

// add adds a few tasks, some of them again.
func (s *sim) add() {
	r := s.some()
	a := &partition.Add{}
	var mine []*simTask
	for range 1 + s.rng.IntN(4) {
		var st *simTask
		if len(s.order) > 0 && s.rng.IntN(6) == 0 { // a repeated add
			st = s.order[max(0, len(s.order)-1-s.rng.IntN(30))]
		}
		if st == nil || st.at != r || s.Now()-st.born > rows.DedupWindow*9/10 { // later, it is a new task
			st = &simTask{id: s.newID(), at: r, born: s.Now(), leases: map[uint64]int64{}}
			if st.kind = simKinds[0]; s.picky {
				st.kind = simKinds[s.rng.IntN(len(simKinds))]
			}
			if s.simFeatures != nil {
				st.hasSteps = s.rng.IntN(3) == 0
				st.hasHandler = s.rng.IntN(2) == 0
			}
			s.tasks[st.id] = st
			s.order = append(s.order, st)
		}
		b := rows.Body{ID: st.id, AddedAt: s.Now(), Kind: st.kind, Payload: make([]byte, s.rng.IntN(100))}
		if len(b.Payload)%10 == 0 {
			b.Payload = make([]byte, rows.SeparateBytes)
		}
		if s.rng.IntN(2) == 0 {
			b.Priority, b.Weight = uint8(s.rng.IntN(rows.MaxPriority+1)), float32(s.rng.IntN(4))
			b.FairKey = []string{"", "a", "b", "c", string(rune('d' + s.rng.IntN(20)))}[s.rng.IntN(5)]
		}
		switch s.rng.IntN(8) {
		case 0:
			b.RunAt = s.Now() + int64(s.rng.IntN(30))*int64(time.Second)
		case 1:
			b.ExpiresAt = s.Now() + int64(s.rng.IntN(30))*int64(time.Second)
			st.mayBeGone = true
		case 2:
			b.MaxAttempts = 2
			b.Retry = &rows.RetryPolicy{Initial: time.Millisecond, Jitter: -1}
		}
		if st.hasHandler {
			b.SetHandler([]byte("handler"))
		}
		if st.hasSteps && s.rng.IntN(4) == 0 {
			s.Clock.After(s.latency(), func() { s.signal(st) })
		}
		a.Items = append(a.Items, partition.AddItem{ID: b.ID, AddedAt: b.AddedAt, RunAt: b.RunAt, Body: b.Append(nil)})
		mine = append(mine, st)
	}
	s.logf("add %d to partition %d", len(a.Items), r.ID.Number)
	s.sendAdd(r, a, mine, make([]bool, len(mine)))
}

func (s *sim) sendAdd(r *partitiontest.Runner, a *partition.Add, mine []*simTask, counted []bool) {
	r.Call(a, func() {
		if a.Err != nil {
			if s.rng.IntN(4) > 0 { // else its caller has left
				s.Clock.After(time.Second, func() {
					a.Anew()
					s.sendAdd(r, a, mine, counted)
				})
			}
			return
		}
		for i := range a.Items {
			switch it, st := &a.Items[i], mine[i]; {
			case it.Result == partition.AlreadyAdded:
				st.acked = true
			case it.Added() && !counted[i]:
				counted[i] = true
				if st.addedOnce && s.Now()-st.born < rows.DedupWindow*9/10 {
					s.fatalf("task %v was added twice", st.id)
				}
				st.acked, st.addedOnce = true, true
			}
		}
		if r.LookUp(a) {
			s.sendAdd(r, a, mine, counted)
		}
	})
}

func (s *sim) poll() {
	wait := time.Duration(0)
	if s.rng.IntN(2) == 0 {
		wait = time.Duration(s.rng.IntN(8000)) * time.Millisecond
	}
	r := s.some()
	var kinds []string
	if s.picky && s.rng.IntN(20) > 0 {
		kinds = simLists[s.rng.IntN(len(simLists))]
	}
	r.PollKinds(kinds, 1+s.rng.IntN(3), wait, func(tasks []partitiontest.Task) {
		for _, t := range tasks {
			if kinds != nil && !slices.Contains(kinds, t.Body.Kind) {
				s.fatalf("a poll for %q got a task of kind %q", kinds, t.Body.Kind)
			}
			s.deliver(r, t)
		}
	})
}

// simKinds are the kinds of tasks, and simLists those that picky workers take. None takes the last kind.
var (
	simKinds = []string{"k", "l", "m", "new"}
	simLists = [][]string{{"k"}, {"k", "l"}, {"l", "m"}}
)

// deliver gives a task to a worker who polled a partition.
func (s *sim) deliver(at *partitiontest.Runner, t partitiontest.Task) {
	st := s.tasks[t.ID]
	s.logf("deliver %v of partition %d, seq %d nonce %x", t.ID, t.Partition, t.Seq, t.Nonce)
	if st == nil {
		s.fatalf("task %v was never added", t.ID)
	}
	// From another partition a task takes a while, and may have been completed or cancelled on its way.
	leased := t.Deadline - int64(s.Settings.LeaseTime)
	if st.over != 0 && (leased > st.over || t.Partition == at.ID.Number) {
		s.fatalf("task %v came back after its end was acknowledged (completed: %v, cancelled: %v)", t.ID, st.completed, st.cancelled)
	}
	for nonce, until := range st.leases {
		if until > s.Now() && t.Deadline > s.Now() && nonce != t.Nonce {
			s.fatalf("task %v was delivered under the live lease %x", t.ID, nonce)
		}
	}
	st.leases[t.Nonce] = t.Deadline
	s.held = append(s.held, t)
	if s.simFeatures != nil {
		s.work(st, t)
	}
}

// settle ends a lease that was given out, in some way, even if it is old, or has been ended before.
func (s *sim) settle() {
	s.held = s.held[max(0, len(s.held)-60):]
	if len(s.held) == 0 {
		return
	}
	i := s.rng.IntN(len(s.held))
	t := s.held[i]
	st := s.tasks[t.ID]
	e := partitiontest.Settle(t)
	if s.rng.IntN(2) == 0 {
		switch s.rng.IntN(3) {
		case 0:
			e.Kind = partition.SettleFail
		case 1:
			e.Kind = partition.SettleRelease
		case 2:
			e.Kind = partition.SettleExtend
		}
	}
	e.Items[0].NotRetryable = s.rng.IntN(10) == 0
	e.Items[0].Begin = t.Suspect && e.Kind == partition.SettleExtend
	if e.Items[0].Begin || e.Kind == partition.SettleFail {
		st.notBegun = 0
	}
	if e.Kind == partition.SettleComplete {
		st.mayBeGone = true
	}
	if e.Kind != partition.SettleExtend {
		// From here on another delivery may overtake the answer.
		delete(st.leases, t.Nonce)
		if s.rng.IntN(10) > 0 {
			s.held = append(s.held[:i], s.held[i+1:]...)
		}
	}
	s.At(t.Partition).Call(e, func() {
		it := &e.Items[0]
		s.logf("settled %v nonce %x: kind %d, lost %v, %v", t.ID, t.Nonce, e.Kind, it.Lost, e.Err)
		if e.Kind == partition.SettleExtend && e.Err == nil && !it.Lost {
			st.leases[t.Nonce] = it.At
			return
		}
		delete(st.leases, t.Nonce) // after an error it is not known whether the lease has ended
		if e.Kind == partition.SettleComplete && e.Err == nil && !it.Lost {
			st.completed, st.over = true, s.Now()
		}
	})
}

// lookAndChange cancels a task, purges, or redrives.
func (s *sim) lookAndChange() {
	r, what := s.some(), s.rng.IntN(10)
	if what < 6 && len(s.order) == 0 {
		return
	}
	var found []rows.StoredTask
	var remove *partition.Remove
	r.Find(func(v rows.View, look uint64) partition.AnyRequest {
		switch {
		case what < 6: // cancel one
			st := s.order[max(0, len(s.order)-1-s.rng.IntN(40))]
			f, ok, err := rows.FindTask(v, r.UID, st.id)
			if err != nil {
				s.fatalf("find: %v", err)
			}
			if !ok || f.Gone {
				return nil
			}
			found = []rows.StoredTask{f.StoredTask}
		case what < 7: // purge a few
			found = rows.Stored(r.Select(rows.Sources{Fresh: true, Scheduled: true, Held: true}, 5))
		default:
			dead := r.Select(rows.Sources{Dead: true}, 5)
			redrive := &partition.Redrive{Look: look}
			for _, d := range dead {
				s.tasks[d.ID].redrives++
				redrive.Tasks = append(redrive.Tasks, d.StoredTask)
			}
			return redrive
		}
		for _, t := range found {
			s.tasks[t.ID].mayBeGone = true
		}
		remove = &partition.Remove{Look: look, Tasks: found}
		return remove
	}, func() {
		if remove == nil || remove.Err != nil {
			return
		}
		for _, t := range remove.Tasks {
			if !t.Changed {
				s.logf("cancelled %v", t.ID)
				s.tasks[t.ID].cancelled, s.tasks[t.ID].over = true, s.Now()
			}
		}
	})
}
