package model

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

const (
	// margin is how far steps stay away from the moments at which time alone changes something.
	margin = 3 * time.Second
	// patience is how long the server may take for what it does in the background.
	patience = 90 * time.Second
	// lifetime ends a program early, so that the server remembers all its ids.
	lifetime = 5 * time.Minute
)

// trial carries out a program on a cluster of its own.
type trial struct {
	world
	c     *cluster
	r     *rand.Rand // of the present step
	log   []string
	begin time.Time
	ids   int
	adds  []pastAdd
	likes map[string]bool // the features that the program uses often
	kills int64           // before the present step

	fire      *firing // that the schedule owes
	lastFired *job
	schedule  *v1.Schedule // as last seen
}

// fault is the panic that ends a trial.
type fault struct{ error }

func (t *trial) require(ok bool, format string, args ...any) {
	if !ok {
		panic(fault{fmt.Errorf(format, args...)})
	}
}

func (t *trial) note(format string, args ...any) {
	t.log = append(t.log, fmt.Sprintf("%8.3f ", time.Since(t.begin).Seconds())+fmt.Sprintf(format, args...))
}

// shaken reports whether a node was killed during this step. A request may then have taken effect without an answer.
func (t *trial) shaken() bool { return t.c.fuse.kills.Load() != t.kills }

// rpc is a method of a node.
type rpc[Req, Resp any] = func(*node, context.Context, Req) (Resp, error)

// ask makes a request, and repeats it if a node was killed meanwhile.
func ask[Req, Resp any](t *trial, fn rpc[Req, Resp], req Req) (Resp, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for {
		kills := t.c.fuse.kills.Load()
		n := t.c.node(len(t.log))
		if n.store.killed.Load() { // by a write in the background, since the last request
			synctest.Wait()
			continue
		}
		resp, err := fn(n, ctx, proto.Clone(any(req).(proto.Message)).(Req))
		if kills == t.c.fuse.kills.Load() {
			return resp, err
		}
		t.note("a node was killed during %T -> %v, %v", req, resp, err)
		synctest.Wait() // for its successor
	}
}

// send makes a request that has to succeed. A repetition may be refused; the states of the tasks then tell the rest.
func send[Req, Resp any](t *trial, fn rpc[Req, Resp], req Req) Resp {
	resp, err := ask(t, fn, req)
	t.note("%T %v -> %v", req, req, resp)
	t.require(err == nil || t.shaken(), "%T: %v", req, err)
	return resp
}

var statesShown = map[v1.TaskState]state{
	v1.TaskState_TASK_STATE_UNSPECIFIED: onTheWay, v1.TaskState_TASK_STATE_LEASED: leased, v1.TaskState_TASK_STATE_DEAD: dead,
	v1.TaskState_TASK_STATE_COMPLETED: completed, v1.TaskState_TASK_STATE_CANCELLED: cancelled,
	v1.TaskState_TASK_STATE_EXPIRED: expired, v1.TaskState_TASK_STATE_MOVED: moved, v1.TaskState_TASK_STATE_SUPERSEDED: superseded,
}

// look lets the model follow the server, and returns a difference that remains or work that is still owed.
func (t *trial) look() error {
	synctest.Wait()
	err := t.lookAtSchedule()
	seen := map[*job]*v1.Task{}
	for again := true; again; {
		again = false
		t.noteLimits()
		for _, j := range t.where(func(j *job) bool { return !j.gone }) {
			if _, ok := seen[j]; !ok {
				resp, err := ask(t, (*node).GetTask, &v1.GetTaskRequest{Queue: j.site.name, Id: j.Id, Key: j.Key})
				t.require(err == nil || reason.Of(err) == reason.TaskNotFound, "get %v: %v", j, err)
				seen[j] = resp.GetTask()
				j.sequence = cmp.Or(j.sequence, seen[j].GetSequence())
				cause := seen[j].GetDeath().GetDependency()
				j.diedOf.queue, j.diedOf.id = cause.GetQueue(), cause.GetId()
				// Turns can be so short that no look sees them.
				aside := seen[j].GetHeldBy() == v1.HoldReason_HOLD_REASON_RUN_AGAIN
				if j.aside && !aside || !j.looked && j.Unique != nil {
					j.site.spared++
				}
				j.aside, j.looked = aside, true
				t.noteLimits()
			}
			if t.follow(j, seen[j]) {
				t.note("%v is now %v", j, j.state)
				t.noteLimits()
				again = true
			}
		}
	}
	for _, j := range t.where(func(j *job) bool { return !j.gone }) {
		if owed := t.owed(j); owed != "" {
			err = errors.Join(err, fmt.Errorf("%v does not %s: %v", j, owed, seen[j]))
		} else if !t.matches(j, seen[j]) {
			err = errors.Join(err, fmt.Errorf("%v should be %v (attempt %d, waiting for %d, due in %v), but is %v",
				j, j.state, j.attempt, j.waitingFor(), max(time.Until(j.due), 0), seen[j]))
		} else {
			j.gone = !j.stored() && j.state != onTheWay
		}
	}
	return err
}

func (t *trial) noteLimits() {
	t.where(t.mustYield) // It notes excuses, which may be gone again when the step is over.
	for _, j := range t.where(t.overLimit) {
		j.surplus = true
	}
	t.noteCounted()
}

// matches reports whether the server shows a job as the model has it.
func (t *trial) matches(j *job, seen *v1.Task) bool {
	switch {
	case j.state == onTheWay:
		return true
	case statesShown[seen.GetState()] != j.state:
		return false
	case !j.stored():
		return true
	case seen.Attempt != j.attempt || string(seen.Payload) != string(j.Payload) || seen.Sequence != j.sequence:
		return false
	case j.state != waiting:
		return true
	case !j.expiresAs(seen):
		return false
	case j.waitingFor() != 0 || seen.HeldBy == v1.HoldReason_HOLD_REASON_DEPENDENCY:
		return seen.WaitingFor == j.waitingFor() && seen.WaitingFor != 0
	case seen.HeldBy == v1.HoldReason_HOLD_REASON_RUN_AGAIN:
		return len(t.rivals(j)) > 0
	case seen.State == v1.TaskState_TASK_STATE_HELD:
		return j.Key != "" // polls find out whether it is rightly so
	case seen.State == v1.TaskState_TASK_STATE_READY:
		return j.free()
	}
	return time.Now().Before(j.due) && seen.RunAt.AsTime().Sub(j.due).Abs() < margin
}

// eventually lets time pass until check succeeds.
func (t *trial) eventually(limit time.Duration, check func() error) {
	for begin := time.Now(); ; time.Sleep(min(50*time.Millisecond+time.Since(begin)/2, limit/90)) {
		err := check()
		if err == nil {
			return
		}
		t.require(time.Since(begin) < limit, "after %v: %v", limit, err)
	}
}

// rest waits until server and model agree, and nothing is about to change.
func (t *trial) rest() {
	for {
		t.eventually(patience, t.look)
		if !slices.ContainsFunc(t.moments(), func(at time.Time) bool { return time.Until(at).Abs() < margin }) {
			break
		}
		time.Sleep(margin / 2)
	}
	for _, j := range t.jobs {
		j.purged, j.surplus, j.mayRevive = false, false, false
	}
	for _, s := range t.sites {
		s.purging, s.movedDead = false, false
		if len(t.in(s, waiting))+len(t.in(s, leased)) == 0 {
			s.spared = 0
		}
	}
	t.kills = t.c.fuse.kills.Load()
	t.meetSettings()
}

// try carries out a program. The seed chooses the cluster and the queues.
func try(open opener, seed uint64, ops []operation) (t *trial, err error) {
	t = &trial{r: rand.New(rand.NewPCG(seed, 2)), likes: map[string]bool{}}
	t.reached = map[string]bool{}
	if t.c, err = newCluster(open, pick(t.r, 1, 3), pick(t.r, 5*time.Minute, 5*time.Second)); err != nil {
		return t, err
	}
	t.begin = time.Now()
	t.note("%d nodes, partitions are idle after %v", len(t.c.nodes), t.c.idle)
	defer func() {
		if p := recover(); p != nil {
			f, ok := p.(fault)
			if !ok {
				panic(p)
			}
			err = f
		}
		err = errors.Join(err, t.c.close())
	}()
	t.create()
	for _, op := range ops {
		if time.Since(t.begin) < lifetime {
			t.r = rand.New(rand.NewPCG(op.seed, 1))
			t.step(t.prepare(op.kind))
			t.rest()
		}
	}
	t.checkRows()
	t.drain()
	t.checkRows()
	t.eventually(30*time.Minute, t.leftovers)
	return t, nil
}

// drain completes all that can run, and cancels the rest.
func (t *trial) drain() {
	t.pause(false)
	t.update(&v1.QueueConfig{}, "concurrency", "max_length", "drop_oldest")
	for t.rest(); len(t.where(func(j *job) bool { return j.stored() || j.working() })) > 0; t.rest() {
		if len(t.where(func(j *job) bool { return j.stopping && j.working() })) > 0 {
			t.confirm()
			time.Sleep(time.Second)
		} else if t.any(leased) != nil {
			t.step("complete")
		} else if i := slices.IndexFunc(t.sites[:], func(s *site) bool { return len(t.startable(s)) > 0 }); i >= 0 {
			t.poll(t.sites[i])
		} else {
			t.step("cancel")
		}
	}
}

// checkRows runs rows.Check over all partitions, and compares their counts with the model.
func (t *trial) checkRows() {
	for _, s := range t.sites {
		t.requireSoundRows(s.name)
		resp, err := ask(t, (*node).DescribeQueue, &v1.DescribeQueueRequest{Queue: s.name})
		c := resp.GetCounts()
		for st, n := range []int64{waiting: c.GetReady() + c.GetDelayed() + c.GetRetrying() + c.GetHeld(), leased: c.GetLeased(), dead: c.GetDead()} {
			want := t.in(s, state(st))
			t.require(err == nil && int(n) == len(want), "%s counts %v (%v), but these are %v: %v", s.name, c, err, state(st), want)
		}
	}
}

func (t *trial) requireSoundRows(queue string) {
	err := t.c.node(0).engine.RepairQueue(context.Background(), &v1.RepairQueueRequest{Queue: queue}, func(r *v1.RepairQueueResponse) error {
		if r.GetReport().GetFindingCount() > 0 || r.GetReport().GetFailure() != "" {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	t.require(err == nil, "the rows of %s: %v", queue, err)
}

// lasting are the spaces in which an empty partition may have rows. Old ids and expiry times are not worth loading
// a partition for.
var lasting = []storage.Space{rows.SpaceIDs, rows.SpaceEnded, rows.SpacePasses, rows.SpaceClock, rows.SpaceExpiry, rows.SpaceSchedules, rows.SpaceFires}

// statisticsRow follows the uid in the keys of the hourly statistics, which outlast their tasks by 30 days.
const statisticsRow = 3

// leftovers reports the rows that empty queues should not have.
func (t *trial) leftovers() (err error) {
	for b := range shard.BucketID(buckets) {
		err = errors.Join(err, t.c.storage.View(context.Background(), b+1, func(v *storage.View) (left error) {
			for _, space := range rows.PartitionSpaces {
				if slices.Contains(lasting, space) {
					continue
				}
				if err := v.Scan(space, nil, nil, false, func(key, value []byte) bool {
					if space == rows.SpaceClaimExpiries && binary.BigEndian.Uint64(key[8:]) == uint64(rows.RunAgainMark.At) {
						return true // one for each partition
					}
					if space == rows.SpaceHistory && key[8] == statisticsRow {
						return true
					}
					left = errors.Join(left, fmt.Errorf("a row is left in space %#x: %x = %x", space, key, value))
					return false
				}); err != nil {
					return err
				}
			}
			return left
		}))
	}
	return err
}
