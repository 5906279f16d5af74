package matching

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/depend"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Moving tasks to another queue. Users cannot see a task while it is in the outbox, so the next page is taken only when
// the last one has arrived.

// moveTime is how long a page may take to arrive before the move counts as held up.
const moveTime = 10 * time.Second

// movePage moves the first of some tasks, as many as fit into a page, except those that rows.FindAgain rules out, and
// those that still have dependencies or dependents.
// It returns how many it has dealt with, which can be none, and how many of those it has moved.
func (o *runner) movePage(ctx context.Context, tasks []rows.StoredTask, queue string, deadLetters bool) (done, moved int, err error) {
	if err := o.awaitArrival(ctx, queue, moveTime); err != nil {
		return 0, 0, err
	}
	type page struct {
		partition.Move
		done int
	}
	look := func(v *storage.View) (*page, error) {
		p := &page{Move: partition.Move{Queue: queue}}
		ahead := rows.ReadAhead(v, len(tasks), func(v rows.View, i int) { _, _, _ = rows.FindAgain(v, o.uid, &tasks[i]) })
		links := depend.Links{View: v, UID: o.uid}
		for size := 0; p.done < len(tasks) && size < pageBytes; p.done++ {
			f, ok, err := rows.FindAgain(ahead, o.uid, &tasks[p.done])
			if err != nil {
				return nil, err
			}
			if !ok {
				continue
			}
			if linked, err := links.Has(&f.StoredTask); err != nil {
				return nil, err
			} else if linked {
				continue
			}
			spec, err := proto.Marshal(movedSpec(&f, o.id.Queue, deadLetters))
			if err != nil {
				return nil, err
			}
			p.Tasks, p.Specs, size = append(p.Tasks, f.StoredTask), append(p.Specs, spec), size+len(spec)
		}
		return p, nil
	}
	err = o.engine.withPage(ctx, func() error {
		p, err := lookAndDo(ctx, o.engine, o, look, func(p *page, look uint64) partition.AnyRequest {
			p.Look = look
			return &p.Move
		})
		if err != nil {
			return err
		}
		if done, moved = p.done, p.Moved; moved < len(p.Tasks) {
			// This one has changed since the lookup, perhaps only because it is now the first of its group.
			done = slices.IndexFunc(tasks, func(t rows.StoredTask) bool { return t.Seq == p.Tasks[moved].Seq })
		}
		return nil
	})
	return done, moved, err
}

// moveTasks redrives tasks in the order in which they were added, and returns how many have left, even with an error.
func (e *Engine) moveTasks(ctx context.Context, id routing.Partition, tasks []rows.StoredTask, queue string) (moved int64, err error) {
	slices.SortFunc(tasks, func(a, b rows.StoredTask) int { return cmp.Compare(a.Seq, b.Seq) })
	// The ids of merged adds lead to the same task.
	tasks = slices.CompactFunc(tasks, func(a, b rows.StoredTask) bool { return a.Seq == b.Seq })
	for rest := tasks; err == nil && len(rest) > 0; {
		err = e.retryUnloaded(ctx, id, false, func(o *runner) error {
			done, n, err := o.movePage(ctx, rest, queue, false)
			if rest, moved = rest[done:], moved+int64(n); len(rest) == 0 {
				// The caller expects to find the tasks in their new queue. If that is held up, they arrive later.
				_ = o.awaitOutbox(ctx, queue, deliveryTime)
			}
			return err
		})
	}
	return moved, err
}

// moveDead is a round of the job that moves dead tasks to the dead-letter queue.
func (o *runner) moveDead(ctx context.Context, from *uint64) (idle bool, err error) {
	e, queue := o.engine, o.settings.Load().DeadLetterQueue
	if queue == "" {
		return true, nil
	}
	var dead chunk
	err = e.withPage(ctx, func() (err error) {
		dead, err = viewOwned(ctx, e, o, func(v *storage.View) (chunk, error) { return deadChunk(v, o, *from, 0, pageRows) })
		return err
	})
	if err == nil {
		err = o.probe(ctx, dead.tasks)
	}
	if err != nil || len(dead.tasks) == 0 {
		return true, err
	}
	// Like any add, this creates the queue if the node is set up to do so. Otherwise the tasks stay dead until it exists.
	if _, err := e.queueToLoad(ctx, routing.Root(o.id.Namespace, queue), loadCreate); err != nil {
		return false, fmt.Errorf("dead-letter queue: %w", err)
	}
	done, _, err := o.movePage(ctx, dead.tasks, queue, true)
	if done > 0 {
		*from = dead.tasks[done-1].Seq + 1
	}
	return false, err
}

// movedSpec returns a task as another queue gets it. Its times, unique value and dependencies only had a meaning in
// the queue that it leaves.
func movedSpec(f *rows.Found, origin string, deadLetter bool) *v1.TaskSpec {
	b := &f.Body
	s := &v1.TaskSpec{
		Kind: b.Kind, Payload: b.Payload, PayloadFormat: queues.FormatProto(b.Format), Key: b.Ties.GetKey(), Headers: map[string]string{},
		Priority: int32(b.Priority), FairnessKey: b.FairKey, FairnessWeight: b.Weight, MaxAttempts: b.MaxAttempts,
	}
	maps.Copy(s.Headers, queues.HeaderMap(b.Headers))
	// A task does not belong to a queue that has only kept it, as a dead letter or without trying it.
	letter := s.Headers[api.HeaderDeadLetter] == "true"
	if kept := !deadLetter && (letter || !f.Failed()); !kept || s.Headers[api.HeaderOriginQueue] == "" || s.Headers[api.HeaderOriginID] == "" {
		s.Headers[api.HeaderOriginQueue], s.Headers[api.HeaderOriginID] = origin, f.ID.String()
	}
	if delete(s.Headers, api.HeaderDeadLetter); deadLetter {
		s.Headers[api.HeaderDeadLetter] = "true"
	}
	// A waiting dead letter keeps the record of its death.
	if f.State == rows.StoredDead || f.Failed() && !letter {
		s.Headers[api.HeaderAttempts] = strconv.Itoa(int(f.Attempt))
		// A long error may have been cut within a character.
		s.Headers[api.HeaderLastError] = strings.ToValidUTF8(f.LastError, "")
	}
	if b.LeaseTime != 0 {
		s.LeaseTime = durationpb.New(time.Duration(b.LeaseTime))
	}
	if r := b.Retry; r != nil && r.Initial == rows.NoBackoff {
		s.Retry = &v1.RetryPolicy{NoBackoff: true}
	} else if r != nil {
		s.Retry = &v1.RetryPolicy{InitialBackoff: durationpb.New(r.Initial), MaxBackoff: durationpb.New(r.Max), Multiplier: r.Multiplier, Jitter: &r.Jitter}
	}
	return s
}

// turnedBack returns the body of a message whose task comes back dead, because the queue that it was sent to is gone.
func turnedBack(m *rows.Message, queue string) ([]byte, error) {
	s, err := specOfMessage(m)
	if err != nil || s.GetHeaders() == nil { // movedSpec always sets some.
		return m.Body, err
	}
	// Nobody has asked for the move of a dead letter, so the error of its death remains the reason why it is dead.
	if h := s.GetHeaders(); h[api.HeaderDeadLetter] == "" {
		why := fmt.Sprintf("queue %q was deleted while the task was being moved there", queue)
		if last := h[api.HeaderLastError]; last != "" {
			why += "\nits error before that: " + last
		}
		h[api.HeaderLastError] = why
	}
	delete(s.Headers, api.HeaderDeadLetter)
	s.Id = "" // The message has it.
	return proto.Marshal(s)
}

// arrivalOf says how the task of a message is added.
func arrivalOf(m incoming, spec *v1.TaskSpec, now int64) *partition.Arrival {
	a := &partition.Arrival{Receipt: m.Receipt, Moved: m.Kind != rows.MessageAdd}
	a.DeadLetter = spec.GetHeaders()[api.HeaderDeadLetter] == "true"
	if m.Kind == rows.MessageReturn {
		h := spec.GetHeaders()
		attempts, _ := strconv.ParseInt(h[api.HeaderAttempts], 10, 32) // written by movedSpec
		a.Dead = &rows.DeadRow{Attempt: int32(attempts), Loc: rows.Location{Deferred: true}, DeadAt: now, LastError: h[api.HeaderLastError]}
	}
	return a
}
