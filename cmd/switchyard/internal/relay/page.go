package relay

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// A row is a task in the outbox, and what a round has made of it.
type row struct {
	seq         int64
	lane, queue string
	// namespace is empty for that of any relay. A foreign row stays where it is, for a relay of its namespace.
	namespace string
	foreign   bool
	age       time.Duration
	// These are set for a unique task. A retry does not make its content newer.
	contentAt  time.Time
	contentAge time.Duration
	task       *v1.TaskSpec
	// expired says that its time to live is known to be over.
	expired bool
	// parents are the earlier rows that it refers to, and previous is the last one of its group in the page.
	parents  []*row
	previous *row
	// wave is the index of its request among the results of waves.
	wave int

	state rowState
	// why is set for a row that is rejected or deferred, and blocker is the lane for which a deferred one waits.
	why     error
	blocker string
}

// rowState is what a round has decided about a row.
type rowState int

const (
	undecided rowState = iota
	added              // the server has the task
	rejected           // for good, unless an operator retries it
	deferred           // stays in the outbox for a later round
)

func (r *row) reject(why error)                  { r.state, r.why = rejected, why }
func (r *row) deferTo(blocker string, why error) { r.state, r.blocker, r.why = deferred, blocker, why }

// decode makes the row's task.
func (r *row) decode(id, kind string, payload, options []byte) {
	t := new(v1.TaskSpec)
	// This is all that the SDKs give most tasks, and protojson is slow.
	if string(options) == `{"jsonBytes": true}` {
		t.JsonBytes = true
	} else if options != nil {
		if err := protojson.Unmarshal(options, t); err != nil {
			r.reject(reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "the options cannot be read: %v", err))
		}
	}
	r.task = t
	t.Id = id
	t.Kind = kind
	if payload != nil {
		t.Payload = payload
		if !t.JsonBytes {
			t.PayloadFormat = v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()
		}
	}
}

func errUnnamedNamespace(meant string) error {
	return reason.New(codes.InvalidArgument, reason.InvalidNamespace, nil,
		"a task is for namespace %q, but the relay was started without --namespace; name that one, or another to have such rows rejected", meant)
}

// checkNamespace decides a row that is meant for another namespace.
func (r *row) checkNamespace(served string, implicit bool) {
	switch {
	case r.namespace == "" || r.namespace == served:
	case implicit:
		r.foreign = true
		r.deferTo(r.lane, errUnnamedNamespace(r.namespace))
	default:
		r.reject(reason.New(codes.InvalidArgument, reason.InvalidNamespace, nil, "the task is for namespace %q, but the relay serves %q", r.namespace, served))
	}
}

// subtractAge shortens the task's own times, which is all that can be done for a server that takes no ages.
func (r *row) subtractAge() {
	t := r.task
	if t.Delay != nil {
		t.Delay = durationpb.New(max(t.Delay.AsDuration()-r.age, 0))
	}
	if ttl := t.TimeToLive.AsDuration(); ttl > 0 {
		t.TimeToLive = durationpb.New(ttl - r.age)
		r.expired = ttl-r.age < time.Millisecond
	}
}

type taskName struct{ queue, id string }

func (r *row) name() taskName { return taskName{r.queue, r.task.Id} }

func (r *row) refs() (names []taskName) {
	for _, ref := range append(slices.Clip(r.task.After), r.task.Batch) {
		if ref != nil {
			names = append(names, taskName{cmp.Or(ref.Queue, r.queue), ref.Id})
		}
	}
	return names
}

// group is shared by the rows of a queue whose order matters, and empty for the others.
func (r *row) group() string {
	if r.foreign {
		return ""
	}
	return cmp.Or(r.task.Key, r.task.Unique.GetValue())
}

// waves links the rows of a page, and divides them into requests by queue. Those of one wave can be sent at once. outside has the
// parents that are in the outbox, but not in the page.
//
// Invariant: a row is in a later wave than its parents, and in no earlier one than the previous row of its group.
func waves(page, outside []*row) (all []map[string][]*row) {
	byName := make(map[taskName]*row, len(page)+len(outside))
	last := map[[2]string]*row{}
	for _, r := range outside {
		byName[r.name()] = r
	}
	for _, r := range page {
		if r.state == rejected {
			continue
		}
		if g := [2]string{r.queue, r.group()}; g[1] != "" {
			r.previous, last[g] = last[g], r
		}
		n := 0
		if r.previous != nil {
			n = r.previous.wave
		}
		// A full queue that refuses one task of a request refuses the later ones that refer to others. But members are what makes room.
		if r.task.Batch != nil {
			n = max(n, 1)
		}
		for _, name := range r.refs() {
			if parent := byName[name]; parent != nil && parent.seq < r.seq {
				r.parents = append(r.parents, parent)
				n = max(n, parent.wave+1)
			}
		}
		for len(all) <= n {
			all = append(all, map[string][]*row{})
		}
		byName[r.name()] = r
		r.wave = n
		all[n][r.queue] = append(all[n][r.queue], r)
	}
	return all
}

var errParentWaits = reason.New(codes.FailedPrecondition, reasonParentWaits, nil, "a task's parent is still in the outbox")

// sideLane can be no queue's name.
func (r *row) sideLane() string { return r.queue + "/" }

// deferredBefore returns the previous row of the group, if that is deferred.
func (r *row) deferredBefore() *row {
	for before := r.previous; before != nil; before = before.previous {
		if before.state == deferred {
			return before
		} else if before.state != rejected {
			break
		}
	}
	return nil
}

// keepGroupsTogether puts the deferred rows of a group into one lane, once all rows are decided.
func keepGroupsTogether(page []*row) {
	for _, r := range page {
		if before := r.deferredBefore(); before != nil {
			r.blocker = before.blocker
		} else if r.group() != "" && r.lane == r.sideLane() {
			r.blocker = r.lane
		}
	}
}

// unblocked defers the rows that must follow one that is deferred, and returns the undecided ones.
func unblocked(rows []*row) (rest []*row) {
	for _, r := range rows {
		before := r.deferredBefore()
		parent := slices.IndexFunc(r.parents, func(p *row) bool { return p.state == deferred })
		switch {
		case r.state != undecided:
		case before != nil:
			r.deferTo(before.blocker, before.why)
		case parent < 0:
			rest = append(rest, r)
		case r.group() != "":
			r.deferTo(r.sideLane(), errParentWaits)
		default:
			r.deferTo(r.parents[parent].blocker, errParentWaits)
		}
	}
	return rest
}

// judge decides the rows of a request by the server's results.
func judge(rows []*row, results []*v1.AddTasksResponse_Result) {
	// After most refusals, the server also refuses the later tasks of that key, whatever their own merits.
	stopped := map[string]bool{}
	for i, r := range rows {
		e := results[i].GetError()
		if e == nil {
			r.state = added
			continue
		}
		code := codes.Code(e.Code)
		key := r.task.Key
		alone := code == codes.InvalidArgument || code == codes.PermissionDenied || e.Reason == reason.TaskExpired ||
			e.Reason == reason.FeatureNotEnabled
		// Right after an upgrade has finished, one node may offer ages while another refuses them.
		if e.Reason == reason.FeatureNotEnabled && r.task.Relayed != nil {
			alone = false
		}
		if alone || (!stopped[key] && (e.Reason == reason.BatchClosed || (code == codes.NotFound && len(r.refs()) > 0))) {
			r.reject(reason.FromItem(e))
		} else {
			r.deferTo(r.queue, reason.FromItem(e))
		}
		stopped[key] = stopped[key] || (key != "" && !alone)
	}
}
