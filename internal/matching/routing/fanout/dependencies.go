package fanout

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// notesPerCall bounds a call of LinkTasks, and with it the write that it causes.
const notesPerCall = 500

// CloseBatch sets the size of a batch; see TaskService.
func (q *Queues) CloseBatch(ctx context.Context, req *v1.CloseBatchRequest) (*v1.CloseBatchResponse, error) {
	id, err := apierr.ParseUUID(req.GetId())
	if err != nil {
		return nil, err
	}
	note := dependrules.Note{Verb: dependrules.Close, To: rows.Address{Queue: req.GetQueue(), ID: id}, ToKey: req.GetKey(), Size: req.GetSize()}
	replies, err := q.ApplyNotes(ctx, req.GetNamespace(), []dependrules.Note{note})
	if err != nil {
		return nil, err
	}
	if replies[0].Verdict != dependrules.Accepted {
		return nil, DependencyError(&replies[0])
	}
	return &v1.CloseBatchResponse{}, nil
}

// DependencyError explains a reply that is a refusal.
func DependencyError(r *dependrules.Reply) error {
	refuse := func(code codes.Code, why, format string, args ...any) error {
		return reason.New(code, why, map[string]string{"queue": r.Task.Queue, "task": r.Task.ID.String()}, format, args...)
	}
	const invalid = reason.InvalidDependency
	switch task := &r.Task; r.Verdict {
	case dependrules.NoBatch:
		return refuse(codes.InvalidArgument, invalid, "%v is not the final task of a batch; that needs a batch_size", task)
	case dependrules.Cycle:
		return refuse(codes.InvalidArgument, invalid, "the member waits for its own final task, %v, or for that of a later batch, "+
			"which could form a cycle; add final tasks in the order in which they run", task)
	case dependrules.SameGroup:
		return refuse(codes.InvalidArgument, invalid, "the member would wait forever behind its final task, %v, in the same ordered group; "+
			"give the final task another key, or add it last and without a batch", task)
	case dependrules.Over:
		return refuse(codes.FailedPrecondition, reason.BatchClosed, "the batch is over, because %v has ended; start a new batch", task)
	case dependrules.Full:
		return refuse(codes.FailedPrecondition, reason.BatchClosed, "the batch of %v has reached its size of %d; "+
			"if an add has failed, repeat it with the same ID", task, r.Size)
	case dependrules.TooLarge:
		return refuse(codes.FailedPrecondition, reason.BatchClosed, "the batch of %v has a size of %d, which can only be lowered", task, r.Size)
	case dependrules.TooSmall:
		return refuse(codes.FailedPrecondition, reason.BatchClosed, "the batch of %v needs a size of at least %d, because so many members have joined; "+
			"members whose add had an unknown outcome may count, so repeat those adds", task, r.Size)
	case dependrules.Crowded:
		return refuse(codes.FailedPrecondition, reason.TooManyDependents, "too many tasks wait for the partition of %v; "+
			"add the task when some have ended, or give that queue more partitions", task)
	default:
		return refuse(codes.NotFound, reason.TaskNotFound, "%v is unknown: it has not been added yet, or it has ended and is more than 10 minutes old", task)
	}
}

// ApplyNotes finds the tasks that notes are for, and applies the notes. There is a reply for each, even with an error.
func (q *Queues) ApplyNotes(ctx context.Context, namespace string, notes []dependrules.Note) ([]dependrules.Reply, error) {
	replies := make([]dependrules.Reply, len(notes))
	for i := range notes {
		replies[i].Task = notes[i].To
	}
	return replies, q.eachNamed(ctx, namespace, notes, func(root routing.Partition, x extent, open []int) error {
		// As in find, each task is looked for at its home first.
		home := func(n *dependrules.Note) int32 { return likelyHome(n.To.ID, n.ToKey, x.PartitionCounts) }
		send := func(indices []int, to func(*dependrules.Note) int32) error {
			latest := make([]dependrules.Reply, len(notes))
			err := q.sendNotes(ctx, root, notes, indices, latest, to)
			for _, i := range indices {
				if latest[i].Verdict != dependrules.Unknown {
					replies[i] = latest[i]
				}
			}
			return err
		}
		err := send(open, home)
		open = slices.DeleteFunc(open, func(i int) bool {
			return replies[i].Verdict != dependrules.Unknown && !x.doubts(repliedOutcome(&replies[i]), q.now())
		})
		if err != nil || len(open) == 0 {
			return err
		}
		var ids []routing.TaskID
		for _, i := range open {
			ids = append(ids, notes[i].To.ID)
		}
		places, err := q.locate(ctx, root, x, ids)
		if err != nil {
			return err
		}
		var again []int
		for _, i := range open {
			n := &notes[i]
			if at, ok := places[n.To.ID]; ok && (replies[i].Verdict == dependrules.Unknown || at.replaces(repliedOutcome(&replies[i]), home(n))) {
				if replies[i] = (dependrules.Reply{Task: n.To}); at.partition < x.GetRead() {
					again = append(again, i)
				}
			}
		}
		if err := send(again, func(n *dependrules.Note) int32 { return places[n.To.ID].partition }); err != nil {
			return err
		}
		for _, i := range slices.DeleteFunc(open, func(i int) bool { return replies[i].Verdict != dependrules.Unknown }) {
			if f, ok, err := q.endedAddressee(ctx, namespace, &notes[i], x.GetRead()); err != nil {
				return err
			} else if ok {
				replies[i] = dependrules.Ended(notes[i].Verb, notes[i].To, f.Ended)
			}
		}
		return nil
	})
}

// endedAddressee is leftBehind for the task that a note is for. As in a partition that is in use, a new dependent of a superseded
// task gets the outcome of its heir, which has ended in the same partition.
func (q *Queues) endedAddressee(ctx context.Context, namespace string, n *dependrules.Note, from int32) (rows.Found, bool, error) {
	id := n.To.ID
	for range rows.MaxHeirs + 1 {
		f, ok, err := q.leftBehind(ctx, namespace, n.To.Queue, id, from)
		if err != nil || n.Verb != dependrules.Watch || f.Ended != rows.EndingSuperseded {
			return f, ok, err
		}
		id = f.Heir
	}
	return rows.Found{}, false, nil
}

func repliedOutcome(r *dependrules.Reply) outcome {
	addedAt, lasts := r.Age()
	return outcome{addedAt, lasts, r.Outcome == rows.EndingMoved.Outcome()}
}

// place is a partition that knows an id.
type place struct {
	partition int32
	outcome
}

// rank orders the tasks that have had one id. A moved task can come back within the error of the clocks.
func (o outcome) rank() int64 {
	if o.moved {
		return o.addedAt - rows.ClockError
	}
	return o.addedAt
}

// replaces reports whether a place has a newer task than the one whose outcome partition n has told.
func (p place) replaces(o outcome, n int32) bool {
	return p.partition != n && (p.addedAt != 0 || o.moved)
}

// locate asks all partitions at once for the newest tasks with some ids. It changes nothing, so it can stop as soon as it is sure
// of all, and a partition that is down matters only until then.
func (q *Queues) locate(ctx context.Context, root routing.Partition, x extent, ids []routing.TaskID) (map[routing.TaskID]place, error) {
	var finds []dependrules.Note
	var all []int
	missing, places := map[routing.TaskID]bool{}, map[routing.TaskID]place{}
	for _, id := range ids {
		if !missing[id] {
			missing[id], all = true, append(all, len(finds))
			finds = append(finds, dependrules.Note{Verb: dependrules.Find, To: rows.Address{Queue: root.Queue, ID: id}})
		}
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var mu sync.Mutex
	var failed error
	err := q.each(ctx, x.stored, func(ctx context.Context, n int32) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		replies := make([]dependrules.Reply, len(finds))
		err := q.sendNotes(ctx, root, finds, all, replies, func(*dependrules.Note) int32 { return n })
		mu.Lock()
		defer mu.Unlock()
		for i, r := range replies {
			id, o := finds[i].To.ID, repliedOutcome(&r)
			// Without its age, a task in a partition that was given up must not displace any other.
			if !missing[id] || r.Verdict == dependrules.Unknown || o.addedAt == 0 && n >= x.GetRead() {
				continue
			}
			if best, ok := places[id]; !ok || o.rank() > best.rank() {
				if places[id] = (place{n, o}); !x.doubts(o, q.now()) {
					delete(missing, id)
				}
			}
		}
		if failed = cmp.Or(failed, err); len(missing) == 0 {
			stop()
		}
		return nil
	})
	if len(missing) == 0 {
		return places, nil
	}
	return places, cmp.Or(failed, err)
}

// Tell applies notes whose addresses are complete.
func (q *Queues) Tell(ctx context.Context, namespace string, notes []dependrules.Note) error {
	return q.eachNamed(ctx, namespace, notes, func(root routing.Partition, x extent, indices []int) error {
		if x.deleting {
			return nil // Two deletions must not wait for each other.
		}
		return q.sendNotes(ctx, root, notes, indices, make([]dependrules.Reply, len(notes)), func(n *dependrules.Note) int32 { return n.To.Partition })
	})
}

// ApplyNotesAt applies notes for the tasks of one partition. If that does not exist, each verdict is dependrules.Unknown.
func (q *Queues) ApplyNotesAt(ctx context.Context, at routing.Partition, notes []dependrules.Note) ([]dependrules.Reply, error) {
	replies := make([]dependrules.Reply, len(notes))
	err := q.eachNamed(ctx, at.Namespace, notes, func(root routing.Partition, _ extent, indices []int) error {
		return q.sendNotes(ctx, root, notes, indices, replies, func(*dependrules.Note) int32 { return at.Number })
	})
	return replies, err
}

// eachNamed calls fn for each queue that exists, with the indices of its notes.
func (q *Queues) eachNamed(ctx context.Context, namespace string, notes []dependrules.Note, fn func(routing.Partition, extent, []int) error) error {
	byQueue := map[string][]int{}
	for i := range notes {
		byQueue[notes[i].To.Queue] = append(byQueue[notes[i].To.Queue], i)
	}
	for _, queue := range slices.Sorted(maps.Keys(byQueue)) {
		x, err := q.currentExtent(ctx, namespace, queue)
		if err == nil {
			err = fn(routing.Root(namespace, queue), x, byQueue[queue])
		}
		if err != nil && reason.Of(err) != reason.QueueNotFound {
			return err
		}
	}
	return nil
}

// sendNotes sends the notes with the given indices to the partitions that to picks, and puts their replies into out.
func (q *Queues) sendNotes(ctx context.Context, root routing.Partition, notes []dependrules.Note, indices []int, out []dependrules.Reply, to func(*dependrules.Note) int32) error {
	for some := range slices.Chunk(indices, notesPerCall) {
		groups := map[int32][]int{}
		for _, i := range some {
			n := to(&notes[i])
			groups[n] = append(groups[n], i)
		}
		err := split(groups, out, func(n int32, items []int) ([]dependrules.Reply, error) {
			req := &v1.LinkTasksRequest{Namespace: root.Namespace, Queue: root.Queue, Partition: n}
			for _, i := range items {
				req.Notes = append(req.Notes, rows.Encode(&notes[i]))
			}
			replies := make([]dependrules.Reply, len(items))
			return replies, q.callOwner(ctx, root.Sibling(n), func(peer v1.MatchingServiceServer) error {
				resp, err := peer.LinkTasks(ctx, req)
				for i := 0; err == nil && i < min(len(replies), len(resp.GetReplies())); i++ {
					err = rows.Decode(resp.GetReplies()[i], &replies[i])
				}
				return err
			})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// waves splits a request whose tasks name each other into parts that are added one after the other, and returns their
// indices. The effect is that of adding the tasks one by one.
func waves(tasks []*v1.TaskSpec) (parts [][]int) {
	if !slices.ContainsFunc(tasks, func(t *v1.TaskSpec) bool { return len(t.GetAfter()) > 0 || t.GetBatch() != nil }) {
		return nil
	}
	parents := map[string]bool{}
	for _, t := range tasks {
		for _, r := range t.GetAfter() {
			parents[r.GetId()] = true
		}
	}
	// These have the earliest wave for a task that names an id, that has an id, and that has a key.
	naming, having, keys := map[string]int{}, map[string]int{}, map[string]int{}
	finals := 0
	for i, t := range tasks {
		key, refs := keyhome.Of(t.GetKey(), t.GetUnique().GetValue()), append(slices.Clip(t.GetAfter()), t.GetBatch())
		wave := max(having[t.GetId()], naming[t.GetId()]-1, keys[key])
		for _, r := range refs {
			wave = max(wave, naming[r.GetId()])
		}
		// Members can only wait for batches that were added before their own.
		if t.GetBatchSize() != 0 {
			if wave = max(wave, finals); parents[t.GetId()] {
				finals = wave + 1
			}
		}
		// Naming a later task must fail always, and not by chance.
		for _, r := range refs {
			having[r.GetId()] = max(having[r.GetId()], wave+1)
		}
		if naming[t.GetId()] = wave + 1; key != "" {
			keys[key] = wave
		}
		if wave == len(parts) {
			parts = append(parts, nil)
		}
		parts[wave] = append(parts[wave], i)
	}
	return parts
}

// addWaves adds the parts of a request in order.
func (q *Queues) addWaves(ctx context.Context, req *v1.AddTasksRequest, parts [][]int) (*v1.AddTasksResponse, error) {
	tasks := req.GetTasks()
	results := make([]*v1.AddTasksResponse_Result, len(tasks))
	var full *v1.ItemError
	for _, part := range parts {
		if full != nil {
			// Otherwise these would overtake tasks of their keys, or be refused for good because a parent is missing.
			for _, i := range part {
				results[i] = &v1.AddTasksResponse_Result{Id: tasks[i].GetId(), Error: full}
			}
			continue
		}
		resp, err := q.addTogether(ctx, &v1.AddTasksRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Tasks: pick(tasks, part), ItemErrors: req.GetItemErrors()})
		if err != nil {
			if err = partlyAdded(req, results, err); err != nil {
				return nil, err
			}
			break
		}
		for k, r := range resp.GetResults() {
			results[part[k]] = r
			if code := codes.Code(r.GetError().GetCode()); code == codes.ResourceExhausted || (code == codes.Unavailable && req.GetItemErrors()) {
				full = r.GetError()
			}
		}
	}
	return &v1.AddTasksResponse{Results: results}, nil
}
