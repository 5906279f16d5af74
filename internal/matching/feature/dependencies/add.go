package dependencies

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/messaging"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// registerGrace is how long the calls that register a task go on after the caller of their add has left.
const registerGrace = 2 * time.Second

// ReadNeeds gives the items of an add the dependencies and batches of their tasks.
func ReadNeeds(a *partition.Add, req *v1.AddTasksRequest) (err error) {
	ref := func(r *v1.TaskRef) dependrules.Ref {
		id, bad := apierr.ParseUUID(r.GetId())
		err = cmp.Or(err, bad)
		return dependrules.Ref{Address: rows.Address{Queue: cmp.Or(r.GetQueue(), req.GetQueue()), ID: id}, Key: r.GetKey()}
	}
	for i, t := range req.GetTasks() {
		if !convert.Waits(t) && t.GetBatch() == nil {
			continue
		}
		n := dependrules.Needs{Size: t.GetBatchSize(), IgnoreFailures: t.GetIgnoreFailedDependencies()}
		for _, r := range t.GetAfter() {
			n.After = append(n.After, ref(r))
		}
		if t.GetBatch() != nil {
			n.Batch = new(ref(t.GetBatch()))
		}
		a.Items[i].Dependencies = &partition.Dependencies{Needs: n}
	}
	return err
}

// AddDependents decides the remaining items of an add, some of which need a registration.
func (svc *Service) AddDependents(ctx context.Context, p background.Partition, a *partition.Add, lookUpIDs func() error) error {
	var made []*partition.Dependencies
	defer func() { svc.endRegistration(ctx, p, made) }()
	for slices.ContainsFunc(a.Items, func(it partition.AddItem) bool { return it.Result == partition.NeedsLookup }) {
		first := len(made)
		for i := range a.Items {
			it := &a.Items[i]
			if l := it.Dependencies; l != nil && l.Wanted && l.Registration == nil {
				self := dependrules.Ref{Address: rows.Address{Queue: p.ID().Queue, Partition: p.ID().Number, ID: it.ID}, Key: it.Constraints.GetKey()}
				l.Registration = &dependrules.Registration{Needs: l.Needs, Self: self, Token: rand.Uint64(), Now: it.AddedAt}
				background.State[state](p).adding.Store(l.Registration.Token, nil)
				made = append(made, l)
			}
		}
		register := func(ctx context.Context) error { return svc.register(ctx, p.ID().Namespace, made[first:]) }
		if err := background.WhileLoaded(ctx, p, register); err != nil {
			// Other items may be stored, and a member may have its place in a batch. Only repeating the add settles that.
			return reason.Uncertain(err)
		}
		if err := lookUpIDs(); err != nil {
			return err
		}
		// This waits even if the caller has left. A task that was stored after endRegistration could have missed its notes.
		if err := p.Request(a); err != nil {
			return err
		}
	}
	return nil
}

// register registers new tasks with those that they name.
func (svc *Service) register(ctx context.Context, namespace string, all []*partition.Dependencies) error {
	// Only a link whose reply has arrived can be taken back.
	calls, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	defer context.AfterFunc(ctx, func() { pace.Sleep(calls, registerGrace); stop() })()
	for _, step := range []func(*dependrules.Registration) []dependrules.Note{(*dependrules.Registration).Watches, (*dependrules.Registration).Joins} {
		var notes []dependrules.Note
		var senders []*dependrules.Registration
		for _, l := range all {
			for _, n := range step(l.Registration) {
				notes, senders = append(notes, n), append(senders, l.Registration)
			}
		}
		// The replies that come with an error tell what has to be undone.
		replies, err := svc.ApplyNotes(calls, namespace, notes)
		for i, r := range replies {
			senders[i].Learn(notes[i].Verb, r)
		}
		if err := cmp.Or(ctx.Err(), err); err != nil {
			return err
		}
	}
	return nil
}

// endRegistration lets notes reach the tasks that were added, and takes back the registration of the others.
func (svc *Service) endRegistration(ctx context.Context, p background.Partition, made []*partition.Dependencies) {
	undo := &partition.PostNotes{}
	for _, l := range made {
		if background.State[state](p).adding.Delete(l.Registration.Token); !l.Stored {
			undo.Notes = append(undo.Notes, l.Registration.Undo()...)
		}
	}
	// If this fails, a watch lasts until its task ends or is verified, and a place in a batch stays reserved for the same id.
	if len(undo.Notes) > 0 && p.Request(undo) == nil {
		svc.awaitLeaves(ctx, p, undo)
	}
}

// awaitLeaves gives refused members a moment to leave their batches. A caller that has learned of the refusal may
// close the batch without them, or give their places to others.
func (svc *Service) awaitLeaves(ctx context.Context, p background.Partition, undo *partition.PostNotes) {
	ctx, cancel := context.WithTimeout(ctx, messaging.DeliveryTime)
	defer cancel()
	sent := map[rows.OutboxStream]bool{}
	for _, n := range undo.Notes {
		stream := rows.NoteStream(n.To.Queue, n.To.Partition)
		for pause := pace.Doubling(time.Millisecond, background.LastRetry); n.Verb == dependrules.Leave && !sent[stream]; {
			left, err := background.View(ctx, p, func(v *storage.View) (bool, error) {
				return rows.HasMessages(v, p.UID(), stream, undo.From, undo.To)
			})
			if sent[stream] = !left; err != nil || left && !pause.Sleep(ctx) {
				return
			}
		}
	}
}
