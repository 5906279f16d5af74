package matching

import (
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/messaging"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/queuelength"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// receiveTasks adds the tasks that belong in this partition. It passes none on, because the source has to know where
// to ask for their receipts.
func (e *Engine) receiveTasks(ctx context.Context, to background.Partition, placement int64, all []messaging.Incoming) (refusals []*messaging.Refusal, err error) {
	p := to.(*runner.Runner)
	if e.Router.NoRoom(e.BucketOf(p.ID())) {
		return nil, apierr.ErrNoRoom(p.ID().Queue)
	}
	if err := e.LearnPlacement(ctx, p, placement); err != nil {
		return nil, err
	}
	now, ttl := e.Now(), p.Settings().TimeToLive
	var specs []*v1.TaskSpec
	var arrivals []*partition.Arrival
	for _, m := range all {
		spec, err := messaging.SpecOf(&m.Message)
		if err != nil {
			return nil, err
		}
		// Nobody would hear that a fire is refused, so a queue's time to live that is too short starts after the debounce.
		if quiet := spec.GetUnique().GetDebounce().AsDuration(); ttl > 0 && quiet >= ttl && spec.TimeToLive == nil {
			spec.TimeToLive = durationpb.New(quiet + ttl)
		}
		if late := neverStarted([]*v1.TaskSpec{spec}, now, ttl); late != nil {
			refusals = append(refusals, &messaging.Refusal{Number: m.Number, Error: late[0].GetError()})
			continue
		}
		specs, arrivals = append(specs, spec), append(arrivals, arrivalOf(m, spec, now))
	}
	a := &partition.Add{Items: make([]partition.AddItem, len(specs))}
	for i := range a.Items {
		a.Items[i].Arrival = arrivals[i]
	}
	if err := e.encodeItems(a, "", specs, now, ttl); err != nil {
		return nil, err
	}
	away, err := e.homeService.Add(ctx, p, a)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(arrivals, func(a *partition.Arrival) bool { return a.Cause.Handler != nil && !a.DeadLetter }) {
		failurehandlers.Await(ctx, p)
	}
	// A refusal that names a partition tells the source where to send the task instead.
	for home, indices := range away {
		for _, i := range indices {
			refusals = append(refusals, &messaging.Refusal{Number: arrivals[i].Receipt.Number, Partition: &home})
		}
	}
	// A task that is TooEarly needs no refusal: it has no receipt, so the source sends it again.
	for i := range a.Items {
		if a.Items[i].Result == partition.Full {
			refusals = append(refusals, &messaging.Refusal{Number: arrivals[i].Receipt.Number, Error: queuelength.QueueFull(p, a)})
		}
		if a.Items[i].Result == partition.AlreadyAdded {
			refusals = append(refusals, &messaging.Refusal{Number: arrivals[i].Receipt.Number, IdTaken: true})
		}
	}
	return refusals, nil
}

// arrivalOf says how the task of a message is added.
func arrivalOf(m messaging.Incoming, spec *v1.TaskSpec, now int64) *partition.Arrival {
	death, letter := rows.DecodeDeath(func(name string) string { return spec.GetHeaders()[name] }, m.Cause)
	a := &partition.Arrival{Receipt: m.Receipt, Moved: m.Kind != rows.MessageAdd, Handler: m.Kind == rows.MessageHandler, DeadLetter: letter, Cause: m.Cause}
	if a.Caller, _ = m.Child(); a.Caller != nil {
		a.Moved = false
	}
	if m.Kind == rows.MessageReturn {
		a.Dead = &rows.DeadRow{Attempt: death.Attempts, Loc: rows.Location{Deferred: true}, DeadAt: now, LastError: death.Error, Cause: death.Cause}
	}
	return a
}
