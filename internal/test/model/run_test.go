package model

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const (
	// grace is how close two events may be for their order to be open. Before each operation, the run passes such
	// moments.
	grace = 100 * time.Millisecond
	// waitLimit is how long something may take that has to happen by itself.
	waitLimit = 15 * time.Second
)

// operation is a step of a program. Its seed decides the particulars, by what is there.
type operation struct {
	kind string
	seed uint64
}

// operations are all kinds of operations, with how often they occur.
var operations = map[string]int{
	"add": 22, "poll": 20, "wait": 5, "complete": 8, "fail": 12, "release": 6, "extend": 5, "cancel": 4, "get": 4, "pause": 2, "resume": 4,
	"purge": 2, "dead": 3, "redrive": 8, "set": 6, "partitions": 4, "delete": 2, "create": 1, "count": 4, "sleep": 8, "restart": 1, "move": 1,
	"repeat": 2, "race": 3, "crowd": 1, "checkpoint": 4, "await": 5,
}

// program makes a random program with at least so many operations.
func program(seed uint64, operations map[string]int, least int) []operation {
	r := rand.New(rand.NewPCG(seed, 0))
	kinds := make([]string, 0, len(operations))
	for kind := range operations {
		kinds = append(kinds, kind)
	}
	slices.Sort(kinds)
	// Each program prefers some operations and does without others, so that those that it has meet more often.
	var deck []string
	for _, kind := range kinds {
		n := operations[kind]
		if kind != "add" && kind != "poll" {
			n *= []int{0, 1, 1, 4}[r.IntN(4)]
		}
		deck = append(deck, slices.Repeat([]string{kind}, n)...)
	}
	out := make([]operation, least+r.IntN(40))
	for i := range out {
		out[i] = operation{deck[r.IntN(len(deck))], r.Uint64()}
	}
	return out
}

// run carries out a program on a queue of its own.
type run struct {
	c     *cluster
	name  string
	q     *queue
	r     *rand.Rand // of the present operation
	polls []*poll
	log   []string
	begin time.Time
	met   []map[string]bool // features that met in the life of one task, of queues that were deleted
}

// poll is one that waits while the program goes on.
type poll struct {
	lease time.Duration
	life  *queue
	done  chan struct{}
	resp  *v1.PollTasksResponse
	err   error
	at    time.Time
}

func (r *run) note(format string, args ...any) {
	r.log = append(r.log, fmt.Sprintf("%10.3f %s", time.Since(r.begin).Seconds(), fmt.Sprintf(format, args...)))
}

// node is the one that the next request goes to.
func (r *run) node() *node { return r.c.nodes[r.r.IntN(len(r.c.nodes))] }

// call makes a request and records it.
func call[Req, Resp proto.Message](r *run, fn func(context.Context, Req) (Resp, error), req Req) (Resp, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	resp, err := fn(ctx, req)
	r.note("%T %v\n           -> %v, %v", req, req, resp, err)
	return resp, err
}

// expect compares an error with the reason that it should have.
func expect(err error, want string) error {
	if got := reason.Of(err); got != want || err != nil && want == "" {
		return fmt.Errorf("the answer is %v, expected %q", err, want)
	}
	return nil
}

func (r *run) do(ops []operation) (err error) {
	defer func() {
		r.met = append(r.met, features(r.q)...)
		for _, p := range r.polls {
			<-p.done
		}
	}()
	for _, op := range append(ops, operation{"finish", 0}) {
		r.r = rand.New(rand.NewPCG(op.seed, 1))
		if err := r.settle(); err != nil {
			return err
		}
		if err := r.step(op.kind); err != nil {
			return fmt.Errorf("%s: %w", op.kind, err)
		}
		// Often the next operation follows at once, while what this one has caused is still under way.
		if r.r.IntN(2) == 0 {
			synctest.Wait()
		}
	}
	return nil
}

func features(q *queue) (out []map[string]bool) {
	for _, t := range q.tasks {
		out = append(out, t.met)
	}
	return out
}

// pass lets time go by, from one change to the next.
func (r *run) pass(d time.Duration) error {
	for end := time.Now().Add(d); ; {
		now := time.Now()
		next := end
		for _, at := range r.q.changes() {
			if at.After(now) && at.Before(next) {
				next = at
			}
		}
		if left := next.Sub(now); left > 0 {
			time.Sleep(left)
		}
		synctest.Wait()
		if err := r.collect(); err != nil || !next.Before(end) {
			return err
		}
	}
}

// collect takes over what waiting polls have got.
func (r *run) collect() error {
	var done []*poll
	for _, p := range r.polls {
		select {
		case <-p.done:
			done = append(done, p)
		default:
		}
	}
	slices.SortFunc(done, func(a, b *poll) int { return a.at.Compare(b.at) })
	for _, p := range done {
		r.polls = slices.DeleteFunc(r.polls, func(o *poll) bool { return o == p })
		r.note("the poll that waited got %v, %v", p.resp, p.err)
		r.q.advance(p.at)
		// A poll of a queue that was deleted may fail, or go on at its successor.
		if p.err != nil && p.life != r.q {
			continue
		}
		if p.err != nil {
			return fmt.Errorf("a waiting poll ended with %w", p.err)
		}
		if err := r.q.take(p.resp.GetTasks(), p.lease, p.at); err != nil {
			return fmt.Errorf("a poll that waited: %w", err)
		}
	}
	r.q.advance(time.Now())
	return nil
}

// settle passes the moments at which the right answer would be open.
func (r *run) settle() error {
	for range 1000 {
		if err := r.collect(); err != nil {
			return err
		}
		now := time.Now()
		wait := time.Duration(0)
		for _, at := range r.q.changes() {
			if d := at.Sub(now); d <= grace && d > -grace {
				wait = max(wait, d+grace+time.Millisecond)
			}
		}
		if wait > 0 {
			if err := r.pass(wait); err != nil {
				return err
			}
			continue
		}
		if again, err := r.learn(now); err != nil || !again {
			return err
		}
	}
	return errors.New("the queue does not come to rest")
}

// learn looks after tasks whose states do not follow from the time alone: leases that may end later, because their
// partition has changed its owner, tasks that are dead as soon as somebody looks, pauses after timeouts, and tasks that a
// waiting poll is to get. again says that time has passed.
func (r *run) learn(now time.Time) (again bool, err error) {
	for _, t := range r.q.tasks {
		if !t.dueBy.IsZero() {
			return true, r.learnDue(t)
		}
		late := t.state == leased && t.late && !now.Before(t.until)
		if !late && !(t.state == dead && t.deadAt.IsZero()) {
			continue
		}
		for begin := time.Now(); ; time.Sleep(time.Second) {
			resp, err := call(r, r.node().GetTask, &v1.GetTaskRequest{Queue: r.name, Id: t.spec.GetId()})
			if err != nil {
				return false, err
			}
			got := resp.GetTask().GetState()
			// A waiting poll may have got the task in the meantime, and the state is then that of another lease.
			polls := len(r.polls)
			if err := r.collect(); err != nil || len(r.polls) < polls {
				return true, err
			}
			if late && got != v1.TaskState_TASK_STATE_LEASED {
				r.q.runOut(t, time.Now())
				if t.state != dead {
					return true, nil
				}
			}
			if t.state == dead && got == v1.TaskState_TASK_STATE_DEAD {
				// The model looks at tasks in another order than they die in, and a redrive with a limit goes by the latter.
				if t.deadAt = resp.GetTask().GetDeadAt().AsTime(); t.deadAt.Before(t.added) || t.deadAt.After(time.Now()) {
					return false, fmt.Errorf("task %s has died at %v, outside of its life", t.spec.GetId(), t.deadAt)
				}
				return true, nil
			}
			if late && t.state == dead {
				return false, fmt.Errorf("task %s is %v after its last lease", t.spec.GetId(), got)
			}
			if time.Since(begin) > waitLimit+t.lease {
				return false, fmt.Errorf("task %s stays %v", t.spec.GetId(), got)
			}
		}
	}
	if len(r.polls) == 0 || len(r.q.ready(now)) == 0 {
		return false, nil
	}
	if !r.q.open() {
		// Under a rate limit, a poll need not get the task now, but it may be just about to. The next operation would then
		// race with it.
		n := len(r.polls)
		err := r.pass(0)
		return len(r.polls) < n, err
	}
	for begin := time.Now(); time.Since(begin) < waitLimit; {
		n := len(r.polls)
		if err := r.pass(grace); err != nil {
			return false, err
		}
		if len(r.polls) < n || len(r.q.ready(now)) == 0 {
			return true, nil
		}
	}
	return false, fmt.Errorf("task %s is ready, and a waiting poll does not get it", r.q.ready(now)[0].spec.GetId())
}

// learnDue asks for how long a task pauses after a timeout. No worker has got an answer that tells.
func (r *run) learnDue(t *task) error {
	resp, err := call(r, r.node().GetTask, &v1.GetTaskRequest{Queue: r.name, Id: t.spec.GetId()})
	if err != nil {
		return err
	}
	// A waiting poll may have got the task in the meantime.
	if err := r.pass(0); err != nil || t.dueBy.IsZero() {
		return err
	}
	due, got := time.Now(), resp.GetTask()
	switch {
	case got.GetState() == v1.TaskState_TASK_STATE_RETRYING:
		due = got.GetRunAt().AsTime()
	case got.GetState() != v1.TaskState_TASK_STATE_READY:
		return fmt.Errorf("task %s is %v after its timeout", t.spec.GetId(), got.GetState())
	case t.dueBy.Before(due):
		due = t.dueBy
	}
	if due.Before(t.due.Add(-time.Millisecond)) || due.After(t.dueBy.Add(grace)) {
		return fmt.Errorf("after its timeout, task %s is due %v, expected %v to %v", t.spec.GetId(), due, t.due, t.dueBy)
	}
	t.due, t.dueBy = due, time.Time{}
	return nil
}

func (r *run) state(t *task) (v1.TaskState, error) {
	resp, err := call(r, r.node().GetTask, &v1.GetTaskRequest{Queue: r.name, Id: t.spec.GetId()})
	return resp.GetTask().GetState(), err
}

// some picks up to n elements.
func some[T any](r *rand.Rand, from []T, n int) (out []T) {
	for _, i := range r.Perm(len(from))[:min(n, len(from))] {
		out = append(out, from[i])
	}
	return out
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// millis returns a duration that no two operations have in common, so that their ends do not coincide.
func (r *run) millis(from ...int) *durationpb.Duration {
	return durationpb.New(time.Duration(pick(r.r, from...))*time.Millisecond + time.Duration(r.r.IntN(1000))*time.Microsecond)
}

// payloadOf makes every third payload so large that it is stored separately.
func payloadOf(n int) []byte {
	if n%3 == 0 {
		return fmt.Appendf(nil, "%-*d", rows.SeparateBytes, n)
	}
	return fmt.Append(nil, n)
}

func (r *run) spec() *v1.TaskSpec {
	s := &v1.TaskSpec{Kind: "k", Payload: payloadOf(int(r.r.Uint32()))}
	random := make([]byte, 16)
	for i := range random {
		random[i] = byte(r.r.Uint32())
	}
	id, _ := uuid.NewRandomFromReader(strings.NewReader(string(random)))
	if r.r.IntN(3) > 0 { // ordered by time, as most ids are
		ms := time.Now().Add(pick(r.r, 0, 0, 0, 0, 2*time.Minute, -time.Hour)).UnixMilli() // the clocks of some producers are wrong
		for i := range 6 {
			id[i] = byte(ms >> (40 - 8*i))
		}
		id[6] = 0x70 | id[6]&0xf
	}
	s.Id = id.String()
	if r.r.IntN(2) == 0 {
		s.Priority = int32(r.r.IntN(6))
	}
	switch r.r.IntN(8) {
	case 0:
		s.RunAt = timestamppb.New(time.Now().Add(r.millis(300, 900, 3000, 3_600_000).AsDuration()))
	case 1:
		s.RunAt = timestamppb.New(time.Now().Add(-r.millis(1, 86_400_000).AsDuration()))
	}
	if r.r.IntN(5) == 0 {
		s.TimeToLive = r.millis(400, 1500, 60_000)
	}
	if r.r.IntN(3) == 0 {
		s.MaxAttempts = pick[int32](r.r, 1, 1, 2, 3)
	}
	if r.r.IntN(3) == 0 {
		s.FairnessKey, s.FairnessWeight = pick(r.r, "a", "b", "c"), pick[float32](r.r, 0, 0.5, 3)
	}
	if r.r.IntN(3) == 0 {
		s.LeaseTime = r.millis(1000, 2500, 20_000)
	}
	if r.r.IntN(2) == 0 {
		s.Retry = &v1.RetryPolicy{InitialBackoff: r.millis(100, 300, 600), Jitter: proto.Float64(0)}
	}
	if r.r.IntN(3) == 0 {
		s.KeepCompleted = r.millis(500, 3_600_000)
	}
	if r.r.IntN(4) == 0 {
		s.Timeout = r.millis(300, 1200, 4000, 60_000)
	}
	return s
}

// setting makes a change of one setting, with its name.
func (r *run) setting() (string, *v1.QueueConfig) {
	switch r.r.IntN(6) {
	case 0:
		return "max_attempts", &v1.QueueConfig{MaxAttempts: pick[int32](r.r, 0, 1, 2, 5)}
	case 1:
		return "lease_time", &v1.QueueConfig{LeaseTime: r.millis(1000, 5000)}
	case 2:
		return "time_to_live", &v1.QueueConfig{TimeToLive: pick(r.r, nil, r.millis(500), r.millis(100_000))}
	case 3:
		return "rate_limit", &v1.QueueConfig{RateLimit: pick(r.r, nil, nil, proto.Float64(0), proto.Float64(0.001), proto.Float64(2), proto.Float64(100))}
	case 4:
		return "timeout", &v1.QueueConfig{Timeout: pick(r.r, nil, r.millis(600), r.millis(2000))}
	}
	return "retry", &v1.QueueConfig{Retry: &v1.RetryPolicy{InitialBackoff: r.millis(100, 300), Jitter: proto.Float64(0)}}
}

var mask = func(name string) *fieldmaskpb.FieldMask { return &fieldmaskpb.FieldMask{Paths: []string{name}} }
