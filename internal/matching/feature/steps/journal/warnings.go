package journal

import (
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// warn tells the worker of something that the server has found, and keeps that with the task if the level allows it.
func (r *Run) warn(text string) {
	r.news = append(r.news, text)
	if r.Level >= feature.Sixth {
		r.keepWarning(text)
	}
}

// keepWarning drops the oldest one to make room. Replays repeat their warnings, which changes nothing.
func (r *Run) keepWarning(text string) {
	text = api.CutError(strings.Join(strings.Fields(text), " "), api.MaxRunWarningBytes)
	all := r.head.Warnings()
	if text == "" || slices.Contains(all, text) {
		return
	}
	if !r.task.Constraints.Has(rows.FlagSteps) {
		r.setFlag(rows.FlagLogged) // It gives the task a head, without the rules for a task with steps.
	}
	all = append(all, text)
	r.head.SetWarnings(all[max(len(all)-api.MaxRunWarnings, 0):])
}

// newWarning returns what the worker should log, or nil. That a journal is near a limit is told only once.
func (r *Run) newWarning() *string {
	if news := r.news; news != nil {
		r.news = nil
		return new(strings.Join(news, "; "))
	}
	if r.state.Warned {
		return nil
	}
	warning := r.warning()
	r.state.Warned = warning != nil
	return warning
}
