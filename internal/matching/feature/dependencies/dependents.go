package dependencies

import (
	"context"
	"slices"
	"sync"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/messaging"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Service serves all partitions of a node.
type Service struct {
	*background.Node
	outbox *messaging.Service
}

// New returns the service of a node.
func New(n *background.Node, o *messaging.Service) *Service {
	return &Service{Node: n, outbox: o}
}

// state is what a partition keeps in memory.
type state struct {
	planning background.Lock
	adding   sync.Map // the tokens of the adds that are under way
	// probed belongs to the job MoveDead. The dead tasks before this sequence number need no probe.
	probed uint64
}

// early reports whether a note may be for a task that is still being added.
func (l *state) early(n dependrules.Note) bool {
	_, ok := l.adding.Load(n.Token)
	return ok && n.FromParent()
}

// Plan makes a plan from the partition's rows, and has it carried out. fn may run several times.
func (svc *Service) Plan(ctx context.Context, p background.Partition, fn func(dependrules.Site) (dependrules.Plan, error)) error {
	return background.State[state](p).planning.Do(ctx, func() error { return svc.planLocked(ctx, p, fn) })
}

// BetweenPlans runs fn while the partition makes no plan, so that no watch or reader is added or removed meanwhile.
func (svc *Service) BetweenPlans(ctx context.Context, p background.Partition, fn func() error) error {
	return background.State[state](p).planning.Do(ctx, fn)
}

func (svc *Service) planLocked(ctx context.Context, p background.Partition, fn func(dependrules.Site) (dependrules.Plan, error)) error {
	room, look := &partition.DescribeWatches{}, &partition.BeginLookup{}
	if err := p.Request(room); err != nil {
		return err
	}
	// Unlike background.Lookup, this never returns while the partition has the plan, or the next one could miss its changes.
	if err := p.Request(look); err != nil {
		return err
	}
	plan, err := background.View(ctx, p, func(v *storage.View) (dependrules.Plan, error) {
		m, err := views.Meta(v, p.ID())
		if err != nil {
			return nil, err
		}
		queue := p.Settings()
		return fn(dependrules.Site{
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
func (svc *Service) Probe(ctx context.Context, p background.Partition, dead []rows.StoredTask) error {
	if len(dead) == 0 {
		background.State[state](p).probed = rows.SeqEnd
	}
	if len(dead) == 0 || dead[len(dead)-1].Seq < background.State[state](p).probed {
		return nil
	}
	notes, err := background.View(ctx, p, func(v *storage.View) ([]dependrules.Note, error) {
		return dependrules.Probes(dependrules.Site{View: v, ID: p.ID(), UID: p.UID()}, dead)
	})
	if err == nil && len(notes) > 0 {
		err = p.Request(&partition.PostNotes{Notes: notes})
	}
	if err == nil {
		background.State[state](p).probed = dead[len(dead)-1].Seq + 1
	}
	return err
}

// ReceiveNotes applies notes from an outbox. Those that come too early, or whose task changes meanwhile, get no receipt.
func (svc *Service) ReceiveNotes(ctx context.Context, p background.Partition, all []messaging.Incoming) error {
	var notes []dependrules.Note
	var receipts []*rows.Receipt
	early := map[uint64]bool{} // An add may end during this loop, and its notes must keep their order.
	for _, m := range all {
		var n dependrules.Note
		if err := rows.Decode(m.Body, &n); err != nil {
			return err
		}
		if early[n.Token] = early[n.Token] || background.State[state](p).early(n); !early[n.Token] {
			notes, receipts = append(notes, n), append(receipts, m.Receipt)
		}
	}
	return svc.Plan(ctx, p, func(s dependrules.Site) (dependrules.Plan, error) {
		plan, answers, err := dependrules.Receive(s, notes)
		for i, a := range answers {
			a.Effect.Receipts = append(a.Effect.Receipts, receipts[i])
		}
		return plan, err
	})
}

func (svc *Service) LinkTasks(ctx context.Context, req *v1.LinkTasksRequest) (*v1.LinkTasksResponse, error) {
	id, err := background.Addressed(req)
	if err != nil {
		return nil, err
	}
	notes := make([]dependrules.Note, len(req.GetNotes()))
	ids := make([]routing.TaskID, len(notes))
	for i, b := range req.GetNotes() {
		if err := rows.Decode(b, &notes[i]); err != nil {
			return nil, err
		}
		ids[i] = notes[i].To.ID
	}
	if len(notes) > 0 && notes[0].Verb == dependrules.Find {
		return svc.findIDs(ctx, id, ids)
	}
	replies := make([]*dependrules.Reply, len(notes))
	unknown, err := svc.UnknownTask(ctx, id, ids...)
	// A former owner may still be adding the task that a report is for. Loading the partition fences it.
	if err == nil && (!unknown || slices.ContainsFunc(notes, func(n dependrules.Note) bool { return n.FromParent() })) {
		err = svc.With(ctx, id, func(p background.Partition) error { return svc.answerNotes(ctx, p, notes, replies) })
	}
	if err != nil && !background.NoSuchPartition(err, id) {
		return nil, err
	}
	resp := &v1.LinkTasksResponse{}
	for _, r := range replies {
		if r == nil {
			r = &dependrules.Reply{Verdict: dependrules.Unknown}
		}
		resp.Replies = append(resp.Replies, rows.Encode(r))
	}
	return resp, nil
}

// findIDs answers dependrules.Find. Most partitions of a search have nothing, so it neither loads them nor waits for their plans.
func (svc *Service) findIDs(ctx context.Context, at routing.Partition, ids []routing.TaskID) (*v1.LinkTasksResponse, error) {
	replies, err := views.Stored(ctx, svc.Queues, at, func(v *storage.View, uid uint64) (replies [][]byte, err error) {
		ahead := background.IDsAhead(v, uid, ids)
		for _, id := range ids {
			var r dependrules.Reply
			row, ok, err := rows.GetID(ahead, uid, id)
			if err != nil {
				return nil, err
			}
			if ok {
				r.Verdict = dependrules.Accepted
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
func (svc *Service) answerNotes(ctx context.Context, p background.Partition, notes []dependrules.Note, replies []*dependrules.Reply) error {
	if slices.ContainsFunc(notes, background.State[state](p).early) {
		return messaging.ErrReceiving
	}
	for slices.Contains(replies, nil) {
		var open []dependrules.Note
		var places []int
		for i, r := range replies {
			if r == nil {
				open, places = append(open, notes[i]), append(places, i)
			}
		}
		var answers []dependrules.Answer
		err := svc.Plan(ctx, p, func(s dependrules.Site) (plan dependrules.Plan, err error) {
			plan, answers, err = dependrules.Receive(s, open)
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
	for page := (dependrules.LastNotes{}); err == nil; {
		page, err = views.Stored(ctx, svc.Queues, id, func(v *storage.View, uid uint64) (dependrules.LastNotes, error) {
			return page.Next(dependrules.Site{View: v, ID: id, UID: uid}, background.PageRows)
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
		var notes []dependrules.Note
		for _, m := range page {
			// It may have been delivered already.
			if n := (dependrules.Note{}); m.Kind == rows.MessageNote && rows.Decode(m.Body, &n) == nil && n.Verb != dependrules.Leave {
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
