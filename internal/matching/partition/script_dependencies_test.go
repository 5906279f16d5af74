package partition_test

import (
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// These steps play the runner's part in dependencies:
//
//	depend TASK [after=TASK,...] [members=N] [member-of=TASK]   adds a task
//	follow-up [rows=N]                                          one round, and the delivery of its notes
//	damage waits                                                and has them repaired

func (s *script) plan(r *partitiontest.Runner, fn func(dependrules.Site) (dependrules.Plan, error)) (plan dependrules.Plan) {
	r.Find(func(v rows.View, look uint64) partition.AnyRequest {
		var m rows.Meta
		row, _, _ := v.Get(rows.SpaceMeta, []byte(r.ID.Key()))
		require.NoError(s.t, m.Decode(row))
		var err error
		plan, err = fn(dependrules.Site{View: v, ID: r.ID, UID: r.UID, NextSeq: m.NextSeq})
		require.NoError(s.t, err)
		return &partition.ApplyPlan{Look: look, Plan: plan}
	}, nil)
	s.Rest()
	return plan
}

func (s *script) receive(r *partitiontest.Runner, notes []dependrules.Note) (answers []dependrules.Answer) {
	s.plan(r, func(site dependrules.Site) (plan dependrules.Plan, err error) {
		plan, answers, err = dependrules.Receive(site, notes)
		return plan, err
	})
	return answers
}

func (s *script) depend(r *partitiontest.Runner, name string, a arguments) {
	ref := func(name string) dependrules.Ref {
		return dependrules.Ref{Address: rows.Address{Queue: r.ID.Queue, ID: s.ids[name]}}
	}
	id := s.NewID()
	s.ids[name], s.names[id.String()] = id, name
	l := &dependrules.Registration{Self: ref(name), Token: uint64(len(s.ids)), Now: r.Wall()}
	l.Size = int64(a.number("members", 0))
	for _, parent := range strings.Fields(strings.ReplaceAll(a.value["after"], ",", " ")) {
		l.After = append(l.After, ref(parent))
	}
	if final := a.value["member-of"]; final != "" {
		l.Batch = new(ref(final))
	}
	for _, step := range []func() []dependrules.Note{l.Watches, l.Joins} {
		notes := step()
		for i, answer := range s.receive(r, notes) {
			l.Learn(notes[i].Verb, answer.Reply)
		}
	}
	body := rows.Body{ID: id, AddedAt: r.Wall()}
	if l.Waits() {
		body.Constraints = &rows.Constraints{Flags: rows.FlagWaits}
	}
	deps := &partition.Dependencies{Needs: l.Needs, Registration: l}
	r.Call(&partition.Add{Items: []partition.AddItem{{ID: id, AddedAt: r.Wall(), Body: body.Append(nil), Dependencies: deps}}}, func() {
		if !deps.Stored {
			s.say("refused")
		}
	})
}

func (s *script) followUp(r *partitiontest.Runner, a arguments) {
	var notes []dependrules.Note
	for _, e := range s.plan(r, func(site dependrules.Site) (dependrules.Plan, error) {
		plan, _, err := dependrules.FollowUp(site, 0, int(a.number("rows", 100)))
		return plan, err
	}) {
		notes = append(notes, e.Notes...)
	}
	s.receive(r, notes)
	s.say("notes %d; rows left: outcomes %d, watches %d, waits %d", len(notes),
		s.Store.Count(rows.SpaceOutcomes, r.UID), s.Store.Count(rows.SpaceWatches, r.UID), s.Store.Count(rows.SpaceWaits, r.UID))
}

func (s *script) damageWaits(r *partitiontest.Runner) {
	require.NoError(s.t, s.Store.DeleteRange(rows.SpaceWaits, nil, rows.UIDEnd(r.UID)))
	page, err := rows.Check{UID: r.UID, Rows: 1000, FreeSeq: 1000}.Read(s.Store)
	require.NoError(s.t, err)
	for i, c := range page.Changes {
		s.say("remedy: %s", page.Findings[i].Remedy)
		require.NoError(s.t, s.Store.Put(c.Space, c.Key, c.Value))
	}
}
