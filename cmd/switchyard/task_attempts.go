package main

import (
	"fmt"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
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
		took, text := "-", printable(errorgroup.Headline(v.Error), 100)
		if v.StartedAt != nil && v.EndedAt != nil {
			took = roughly(v.EndedAt.Sub(*v.StartedAt))
		}
		// What changed from one attempt to the next should catch the eye.
		if i > 0 && v.Error != "" && v.Error == attempts[i-1].Error {
			text = "(the same)"
		}
		t.row(count(v.Number), viewTimeText(v.StartedAt), took, printable(v.Worker, 40), strings.ReplaceAll(v.Outcome, "_", " "), text)
	}
	return t.flush()
}
