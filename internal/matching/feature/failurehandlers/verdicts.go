package failurehandlers

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers/handlerrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

const (
	// maxCallers bounds the chain of dead callers that is followed.
	maxCallers = 16
	// adviceTime bounds lookups whose result only informs.
	adviceTime = 2 * time.Second
)

// inquiry is a case with what has been found out about it.
type inquiry struct {
	handlerrules.Case
	verdict handlerrules.Verdict
	handler *sighting
}

func (in *inquiry) raise(v handlerrules.Verdict) { in.verdict = max(in.verdict, v) }

// judge sets the verdicts. After an error, some may be too low. depth counts the callers that have led here.
func (svc *Service) judge(ctx context.Context, namespace string, all []*inquiry, depth int) error {
	problem := svc.judgeByHandlers(ctx, namespace, all)
	children := slices.DeleteFunc(slices.Clone(all), func(in *inquiry) bool { return in.Caller == nil })
	home := func(in *inquiry) routing.Partition {
		return routing.Root(namespace, in.Caller.Queue).Sibling(in.Caller.Partition)
	}
	for at, some := range groupBy(children, home) {
		problem = cmp.Or(problem, svc.judgeByCallers(ctx, at, some, depth))
	}
	return problem
}

func (svc *Service) judgeByHandlers(ctx context.Context, namespace string, all []*inquiry) (problem error) {
	var linked []*inquiry
	var links []*rows.HandlerLink
	for _, in := range all {
		if in.Unlinked {
			in.raise(handlerrules.Handled)
		} else if in.Handler != nil {
			linked = append(linked, in)
			links = append(links, in.Handler)
		}
	}
	found := svc.locate(ctx, namespace, links)
	svc.findStarted(ctx, namespace, inState(found, handlerrules.Unsent))
	for i, s := range found {
		linked[i].handler = s
		linked[i].raise(s.state.Verdict())
		problem = cmp.Or(problem, s.err)
	}
	return problem
}

func (svc *Service) judgeByCallers(ctx context.Context, at routing.Partition, children []*inquiry, depth int) error {
	type answer struct {
		verdict handlerrules.Verdict
		next    *handlerrules.Case
	}
	answers, err := readEach(ctx, svc, at, len(children), func(v rows.View, uid uint64, i int) (a answer, err error) {
		a.verdict, a.next, err = children[i].ByCaller(v, uid)
		return a, err
	})
	if err != nil {
		return err
	}
	callers := map[*inquiry]*inquiry{}
	for i, child := range children {
		switch {
		case answers == nil: // The partition is gone, and so is the caller.
			child.raise(handlerrules.Handled)
		case answers[i].next == nil:
			child.raise(answers[i].verdict)
		case depth == maxCallers:
			child.raise(handlerrules.Undecided)
		default:
			callers[child] = &inquiry{Case: *answers[i].next}
		}
	}
	err = svc.judge(ctx, at.Namespace, slices.Collect(maps.Values(callers)), depth+1)
	for child, caller := range callers {
		child.raise(caller.ForChild(caller.verdict))
	}
	return err
}

// DescribeHandling adds to a task whether its failure was handled, and where its handler is now. What cannot be read is left out.
func (svc *Service) DescribeHandling(ctx context.Context, p background.Partition, f *rows.Found, t *v1.Task) {
	held := f.Held.Reasons&rows.HeldByHandler != 0
	if (!held && (!isDead(f) || !handlerrules.Concerns(&f.StoredTask))) || svc.Level.Level() < feature.Fifth {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, adviceTime)
	defer cancel()
	in := &inquiry{}
	if held {
		in.Handler = awaitedHandler(ctx, p, f.Seq)
	} else {
		in.Case = handlerrules.CaseOf(f)
	}
	_ = svc.judge(ctx, p.ID().Namespace, []*inquiry{in}, 0)
	if !held && f.Constraints.Has(rows.FlagHandled|rows.FlagGathered) {
		t.FailureHandled = new(in.verdict == handlerrules.Handled)
	}
	t.FailureHandler = convert.HandlerRef(in.Handler)
	if in.handler != nil && in.handler.state.Located() && in.handler.state != handlerrules.Unsent {
		t.FailureHandler.Queue = in.handler.at.Queue
	}
}

func isDead(f *rows.Found) bool { return !f.Gone && (f.State == rows.StoredDead || f.Body.IsLetter()) }

func awaitedHandler(ctx context.Context, p background.Partition, seq uint64) *rows.HandlerLink {
	all, _ := background.View(ctx, p, func(v *storage.View) ([]*rows.Withdrawal, error) { return rows.WithdrawalsOf(v, p.UID(), seq) })
	if len(all) == 0 {
		return nil
	}
	return &all[0].Handler
}
