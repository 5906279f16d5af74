package dependents

import (
	"context"
	"slices"
	"sync"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/depend"
	"github.com/switchyard-dev/switchyard/internal/matching/job"
	"github.com/switchyard-dev/switchyard/internal/matching/outbox"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Service serves all partitions of a node.
type Service struct {
	*job.Node
	outbox *outbox.Service
}

// New returns the service of a node.
func New(n *job.Node, o *outbox.Service) *Service {
	return &Service{Node: n, outbox: o}
}

// state is what a partition keeps in memory.
type state struct {
	planning job.Lock
	adding   sync.Map // the tokens of the adds that are under way
	// probed belongs to the job MoveDead. The dead tasks before this sequence number need no probe.
	probed uint64
}

// early reports whether a note may be for a task that is still being added.
func (l *state) early(n depend.Note) bool {
	_, ok := l.adding.Load(n.Token)
	return ok && n.FromParent()
}

// Plan makes a plan from the partition's rows, and has it carried out. fn may run several times.
func (svc *Service) Plan(ctx context.Context, p job.Partition, fn func(depend.Site) (depend.Plan, error)) error {
	return job.State[state](p).planning.Do(ctx, func() error { return svc.planLocked(ctx, p, fn) })
}

// BetweenPlans runs fn while the partition makes no plan, so that no watch or reader is added or removed meanwhile.
func (svc *Service) BetweenPlans(ctx context.Context, p job.Partition, fn func() error) error {
	return job.State[state](p).planning.Do(ctx, fn)
}

func (svc *Service) planLocked(ctx context.Context, p job.Partition, fn func(depend.Site) (depend.Plan, error)) error {
	room, look := &partition.DescribeWatches{}, &partition.BeginLookup{}
	if err := p.Request(room); err != nil {
		return err
	}
	// Unlike job.Lookup, this never returns while the partition has the plan, or the next one could miss its changes.
	if err := p.Request(look); err != nil {
		return err
	}
	plan, err := job.View(ctx, p, func(v *storage.View) (depend.Plan, error) {
		m, err := views.Meta(v, p.ID())
		if err != nil {
			return nil, err
		}
		queue := p.Settings()
		return fn(depend.Site{
			View: v, ID: p.ID(), UID: p.UID(), NextSeq: m.NextSeq, Ordered: queue.Ordered, Crowded: room.Crowded,
			Revives: room.Revives, Results: m.Kept.Tasks > 0, Expires: queue.TimeToLive > 0, Now: queue.At(svc.Early()),
		})
	})
	if err != nil {
		p.Post(partition.EndLookup{})
		return svc.StoreError(err)
	}
	return p.Request(&partition.ApplyPlan{Look: look.Number, Plan: plan})
}

// Probe makes sure that somebody waits for dead tasks that stay out of their dead-letter queue. It does so once for the tasks
// that the job MoveDead meets until it first finds none.
func (svc *Service) Probe(ctx context.Context, p job.Partition, dead []rows.StoredTask) error {
	if len(dead) == 0 {
		job.State[state](p).probed = rows.SeqEnd
	}
	if len(dead) == 0 || dead[len(dead)-1].Seq < job.State[state](p).probed {
		return nil
	}
	notes, err := job.View(ctx, p, func(v *storage.View) ([]depend.Note, error) {
		return depend.Probes(depend.Site{View: v, ID: p.ID(), UID: p.UID()}, dead)
	})
	if err == nil && len(notes) > 0 {
		err = p.Request(&partition.PostNotes{Notes: notes})
	}
	if err == nil {
		job.State[state](p).probed = dead[len(dead)-1].Seq + 1
	}
	return err
}

// ReceiveNotes applies notes from an outbox. Those that come too early, or whose task changes meanwhile, get no receipt.
func (svc *Service) ReceiveNotes(ctx context.Context, p job.Partition, all []outbox.Incoming) error {
	var notes []depend.Note
	var receipts []*rows.Receipt
	early := map[uint64]bool{} // An add may end during this loop, and its notes must keep their order.
	for _, m := range all {
		var n depend.Note
		if err := rows.Decode(m.Body, &n); err != nil {
			return err
		}
		if early[n.Token] = early[n.Token] || job.State[state](p).early(n); !early[n.Token] {
			notes, receipts = append(notes, n), append(receipts, m.Receipt)
		}
	}
	return svc.Plan(ctx, p, func(s depend.Site) (depend.Plan, error) {
		plan, answers, err := depend.Receive(s, notes)
		for i, a := range answers {
			a.Effect.Receipts = append(a.Effect.Receipts, receipts[i])
		}
		return plan, err
	})
}

func (svc *Service) LinkTasks(ctx context.Context, req *v1.LinkTasksRequest) (*v1.LinkTasksResponse, error) {
	id, err := job.Addressed(req)
	if err != nil {
		return nil, err
	}
	notes := make([]depend.Note, len(req.GetNotes()))
	ids := make([]routing.TaskID, len(notes))
	for i, b := range req.GetNotes() {
		if err := rows.Decode(b, &notes[i]); err != nil {
			return nil, err
		}
		ids[i] = notes[i].To.ID
	}
	if len(notes) > 0 && notes[0].Verb == depend.Find {
		return svc.findIDs(ctx, id, ids)
	}
	replies := make([]*depend.Reply, len(notes))
	unknown, err := svc.UnknownTask(ctx, id, ids...)
	// A former owner may still be adding the task that a report is for. Loading the partition fences it.
	if err == nil && (!unknown || slices.ContainsFunc(notes, func(n depend.Note) bool { return n.FromParent() })) {
		err = svc.With(ctx, id, func(p job.Partition) error { return svc.answerNotes(ctx, p, notes, replies) })
	}
	if err != nil && !job.NoSuchPartition(err, id) {
		return nil, err
	}
	resp := &v1.LinkTasksResponse{}
	for _, r := range replies {
		if r == nil {
			r = &depend.Reply{Verdict: depend.Unknown}
		}
		resp.Replies = append(resp.Replies, rows.Encode(r))
	}
	return resp, nil
}

// findIDs answers depend.Find. Most partitions of a search have nothing, so it neither loads them nor waits for their plans.
func (svc *Service) findIDs(ctx context.Context, at routing.Partition, ids []routing.TaskID) (*v1.LinkTasksResponse, error) {
	replies, err := views.Stored(ctx, svc.Queues, at, func(v *storage.View, uid uint64) (replies [][]byte, err error) {
		ahead := job.IDsAhead(v, uid, ids)
		for _, id := range ids {
			var r depend.Reply
			row, ok, err := rows.GetID(ahead, uid, id)
			if err != nil {
				return nil, err
			}
			if ok {
				r.Verdict = depend.Accepted
			}
			if row.Ending == rows.EndingMoved {
				r.Outcome = row.Ending.Outcome()
			}
			if ok && svc.Level.Level() >= feature.ExtensibleRows {
				f, ok, err := rows.FindOutcome(ahead, uid, id)
				if err != nil {
					return nil, err
				}
				if ok && !f.Gone {
					row.AddedAt = rows.Never // Nothing is newer than a task that has not ended.
				}
				r.SetAge(row.AddedAt, f.Lasts())
			}
			replies = append(replies, rows.Encode(&r))
		}
		return replies, nil
	})
	return &v1.LinkTasksResponse{Replies: replies}, err
}

// answerNotes applies the notes that have no reply yet.
func (svc *Service) answerNotes(ctx context.Context, p job.Partition, notes []depend.Note, replies []*depend.Reply) error {
	if slices.ContainsFunc(notes, job.State[state](p).early) {
		return outbox.ErrReceiving
	}
	for slices.Contains(replies, nil) {
		var open []depend.Note
		var places []int
		for i, r := range replies {
			if r == nil {
				open, places = append(open, notes[i]), append(places, i)
			}
		}
		var answers []depend.Answer
		err := svc.Plan(ctx, p, func(s depend.Site) (plan depend.Plan, err error) {
			plan, answers, err = depend.Receive(s, open)
			return plan, err
		})
		if err != nil {
			return err
		}
		for i, a := range answers {
			if !a.Effect.Task.Changed {
				replies[places[i]] = &a.Reply
			}
		}
	}
	return nil
}

// SendLastNotes tells other queues about a partition that is being deleted with its tasks, and has no owner any more.
// Its outbox is deleted too, so the notes go by calls. If one fails, so does the deletion, and it can be repeated.
func (svc *Service) SendLastNotes(ctx context.Context, id routing.Partition) error {
	err := svc.sendLeftNotes(ctx, id)
	for page := (depend.LastNotes{}); err == nil; {
		page, err = views.Stored(ctx, svc.Queues, id, func(v *storage.View, uid uint64) (depend.LastNotes, error) {
			return page.Next(depend.Site{View: v, ID: id, UID: uid}, job.PageRows)
		})
		if err != nil || len(page.Notes) == 0 {
			break
		}
		err = svc.Tell(ctx, id.Namespace, page.Notes)
	}
	return err
}

// sendLeftNotes sends the notes that are still in the outbox of such a partition.
func (svc *Service) sendLeftNotes(ctx context.Context, id routing.Partition) error {
	return svc.outbox.EachLeftPage(ctx, id, func(_ rows.OutboxStream, page []rows.Message) error {
		var notes []depend.Note
		for _, m := range page {
			// It may have been delivered already.
			if n := (depend.Note{}); m.Kind == rows.MessageNote && rows.Decode(m.Body, &n) == nil && n.Verb != depend.Leave {
				notes = append(notes, n)
			}
		}
		return svc.Tell(ctx, id.Namespace, notes)
	})
}

// DescribeWait adds to the description of a task what it waits for.
func DescribeWait(v rows.View, uid uint64, f *rows.Found, t *v1.Task) (err error) {
	if t.GetHeldBy() == v1.HoldReason_HOLD_REASON_GROUP {
		if t.BlockedBy, err = rows.FirstAhead(v, uid, f.Constraints.GetKey(), f.Seq); err != nil {
			return err
		}
	}
	if t.BlockedBy == "" && f.State == rows.StoredHeld && !f.Blocked() && !f.Held.Suspended() {
		if t.BlockedBy, err = rows.StoppingAhead(v, uid, f); err != nil {
			return err
		}
	}
	if !f.Constraints.Has(rows.FlagWaits) {
		return nil
	}
	w := &rows.Wait{Seq: f.Seq}
	_, err = rows.Get(v, uid, w)
	t.BatchMembers = w.Joined
	if t.WaitingFor = w.Left(); f.State == rows.StoredHeld && w.Dead.Queue != "" {
		t.LastError = "waiting for " + w.Dead.String() + ", which has died; redrive it if it is still dead"
	}
	return err
}
