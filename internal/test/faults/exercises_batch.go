//go:build linux

package main

import (
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// parallelExercises bounds the load that they add.
const parallelExercises = 8

// exerciseBatch is the exercises that have begun at one stage of an upgrade.
type exerciseBatch struct {
	run   *run
	stage string
	begun []*begunExercise
}

type begunExercise struct {
	*exerciser
	exercise
	feature feature.Feature
	check   func()
}

// newBatch prepares the exercises of some features, each on a queue of its own.
func newBatch(r *run, stage string, nodes []*node, wanted func(feature.Feature) bool) *exerciseBatch {
	b := &exerciseBatch{run: r, stage: stage}
	for _, f := range feature.All {
		for i, e := range exercises[f.Name] {
			if wanted(f) {
				queue := fmt.Sprintf("%s-%s-%d", stage, f.Name, i)
				b.begun = append(b.begun, &begunExercise{exerciser: newExerciser(r, nodes, queue), exercise: e, feature: f})
			}
		}
	}
	return b
}

// each does one thing for all exercises, and returns their errors.
func (b *exerciseBatch) each(what string, do func(*begunExercise)) error {
	var group errgroup.Group
	group.SetLimit(parallelExercises)
	errs := make([]error, len(b.begun))
	for i, e := range b.begun {
		group.Go(func() error {
			do(e)
			if e.failed() {
				errs[i] = fmt.Errorf("exercise %s, %s: %w", e.queue, what, *e.err)
			}
			return nil
		})
	}
	_ = group.Wait() // The errors are in errs.
	b.run.say("%d exercises of stage %s: %s", len(b.begun), b.stage, what)
	return errors.Join(errs...)
}

// beginExercises uses every feature up to a level, through all nodes.
func (r *run) beginExercises(stage string, level feature.Level) (*exerciseBatch, error) {
	b := newBatch(r, stage, r.nodes, func(f feature.Feature) bool { return f.Level <= level })
	return b, b.each("begun", func(e *begunExercise) {
		e.call("ServerService/GetServerInfo", `"require":[%q]`, e.feature.Name)
		if e.begin != nil {
			e.check = e.begin(e.exerciser)
		}
	})
}

func (b *exerciseBatch) check() error {
	return b.each("checked", func(e *begunExercise) {
		if e.check != nil {
			e.check()
		}
		e.deleteQueues()
	})
}

// tryTooEarly tries every feature above the cluster's level. The nodes must run this version, since a release ignores the fields that it
// does not know.
func (r *run) tryTooEarly(stage string, level feature.Level, upgraded []*node) error {
	b := newBatch(r, stage, upgraded, func(f feature.Feature) bool { return f.Level > level })
	return b.each("tried too early", func(e *begunExercise) {
		e.refused(reason.FeatureNotEnabled, "ServerService/GetServerInfo", `"require":[%q]`, e.feature.Name)
		switch {
		case e.tooEarly != nil:
			e.tooEarly(e.exerciser)
		case e.begin != nil:
			attempt := newExerciser(r, upgraded, e.queue)
			e.begin(attempt)
			if reason.Of(*attempt.err) != reason.FeatureNotEnabled {
				e.note("using the feature", fmt.Errorf("want %s, got the error %v", reason.FeatureNotEnabled, *attempt.err))
			}
			e.others = attempt.others
		}
		e.deleteQueues()
	})
}
