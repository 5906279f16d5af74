package queuecmd

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/queuefile"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// requireLimits fails if the file has something that an older server would ignore.
func (p *application) requireLimits(ctx context.Context) error {
	hasCost := func(s *v1.DeclaredSchedule) bool { return len(s.GetSpec().GetTask().GetCost()) > 0 }
	needs := func(d *v1.DeclaredQueue) bool {
		return d.GetConfig().GetLimit() != "" || d.GetConfig().GetBreaker() || slices.ContainsFunc(d.GetSchedules(), hasCost)
	}
	if len(p.file.Limits) == 0 && !slices.ContainsFunc(p.file.Queues, needs) {
		return nil
	}
	return p.a.Require(ctx, feature.Limits, "limits, breakers or costs")
}

// limitSteps returns the changes of limits, and notes them in the view. They come first, because a queue's limit must exist.
func (p *application) limitSteps(ctx context.Context) (steps []step, _ error) {
	checked := map[string]bool{"": true}
	for _, l := range p.file.Limits {
		checked[l.Name] = true
		stored, err := p.getLimit(ctx, l.Name)
		if err != nil && reason.Of(err) != reason.LimitNotFound {
			return nil, p.errorAt(queuefile.Place{Line: l.Line}, err)
		}
		differences := queuefile.LimitDifferences(stored.GetConfig(), l.Config)
		if len(differences) == 0 {
			p.view.UnchangedLimits++
			continue
		}
		s := p.limitStep(l, stored, differences)
		steps = append(steps, s)
		p.view.Changes = append(p.view.Changes, s.changeView)
	}
	for _, d := range p.file.Queues {
		name := d.GetConfig().GetLimit()
		if checked[name] {
			continue
		}
		checked[name] = true
		// Whoever manages only some queues may name a limit without seeing it. The server then checks it with the change.
		if _, err := p.getLimit(ctx, name); err != nil && !isDenied(err) {
			return nil, p.errorAt(p.file.Find(d.GetName(), "", "limit"), err)
		}
	}
	return steps, nil
}

func isDenied(err error) bool { return err != nil && reason.From(err).Code() == codes.PermissionDenied }

func (p *application) getLimit(ctx context.Context, name string) (*v1.Limit, error) {
	ctx, cancel := context.WithTimeout(ctx, p.a.Timeout)
	defer cancel()
	resp, err := p.conn.Queues.GetLimit(ctx, &v1.GetLimitRequest{Namespace: p.a.Namespace, Name: name})
	return resp.GetLimit(), err
}

// limitStep puts a limit. stored is nil for a new one.
func (p *application) limitStep(l queuefile.Limit, stored *v1.Limit, differences []queuefile.Difference) step {
	change := v1.PlannedChange_PLANNED_CHANGE_UPDATE
	if stored == nil {
		change = v1.PlannedChange_PLANNED_CHANGE_CREATE
	}
	view := viewChange(change, differences)
	view.Limit = l.Name
	view.line = l.Line
	return step{view, func(ctx context.Context) error {
		resp, err := p.conn.Queues.PutLimit(ctx, &v1.PutLimitRequest{Namespace: p.a.Namespace, Name: l.Name, Config: l.Config})
		for _, text := range resp.GetWarnings() {
			w := warningView{Line: l.Line, Limit: l.Name, Text: text}
			p.view.Warnings = append(p.view.Warnings, w)
			w.print(p.a, p.name)
		}
		return err
	}}
}
