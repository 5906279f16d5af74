package main

import (
	"fmt"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
	"github.com/switchyard-dev/switchyard/internal/text"
)

type attemptView struct {
	Number    int32      `json:"number"`
	StartedAt *time.Time `json:"started_at,omitempty"`
	EndedAt   *time.Time `json:"ended_at,omitempty"`
	Worker    string     `json:"worker"`
	Outcome   string     `json:"outcome"`
	Error     string     `json:"error,omitempty"`
}

func viewAttempts(all []*v1.Attempt) (views []attemptView) {
	for _, a := range all {
		views = append(views, attemptView{a.GetNumber(), viewTime(a.GetStartedAt()), viewTime(a.GetEndedAt()), a.GetWorkerIdentity(),
			strings.ToLower(strings.TrimPrefix(a.GetOutcome().String(), "OUTCOME_")), a.GetError()})
	}
	return views
}

// printAttempts prints the history of a task, if it has one.
func (a *app) printAttempts(attempts []attemptView) error {
	if len(attempts) == 0 {
		return nil
	}
	fmt.Fprintln(a.stdout)
	t := a.newTable("ATTEMPT", "STARTED", "TOOK", "WORKER", "OUTCOME", "ERROR")
	for i, v := range attempts {
		took, msg := "-", printable(errorgroup.Headline(v.Error), 100)
		if v.StartedAt != nil && v.EndedAt != nil {
			took = text.Duration(v.EndedAt.Sub(*v.StartedAt))
		}
		// Abbreviating repeats makes changes stand out.
		if i > 0 && v.Error != "" && v.Error == attempts[i-1].Error {
			msg = "(same)"
		}
		t.row(text.Count(v.Number), viewTimeText(v.StartedAt), took, printable(v.Worker, 40), strings.ReplaceAll(v.Outcome, "_", " "), msg)
	}
	return t.flush()
}
