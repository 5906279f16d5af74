package taskcmd

import (
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
)

type attemptView struct {
	Number        int32      `json:"number"`
	StartedAt     *time.Time `json:"started_at,omitempty"`
	EndedAt       *time.Time `json:"ended_at,omitempty"`
	Worker        string     `json:"worker"`
	Outcome       string     `json:"outcome"`
	Error         string     `json:"error,omitempty"`
	ErrorType     string     `json:"error_type,omitempty"`
	WorkerVersion string     `json:"worker_version,omitempty"`
}

func viewAttempts(all []*v1.Attempt) (views []attemptView) {
	for _, a := range all {
		views = append(views, attemptView{a.GetNumber(), cli.ViewTime(a.GetStartedAt()), cli.ViewTime(a.GetEndedAt()), a.GetWorkerIdentity(),
			strings.ToLower(strings.TrimPrefix(a.GetOutcome().String(), "OUTCOME_")), a.GetError(), a.GetErrorType(), a.GetWorkerVersion()})
	}
	return views
}

type redriveView struct {
	At       *time.Time `json:"redriven_at"`
	Attempts int32      `json:"attempts"`
}

func viewRedrive(r *v1.EarlierAttempts_Redrive) redriveView {
	return redriveView{At: cli.ViewTime(r.GetRedrivenAt()), Attempts: r.GetAttempts()}
}

// printAttempts prints the history of a task, if it has one.
func printAttempts(a *cli.App, task *taskView) error {
	attempts := slices.Concat(task.EarlierAttempts, task.Attempts)
	redrives := task.Redrives
	if len(attempts)+len(redrives) == 0 {
		return nil
	}
	fmt.Fprintln(a.Stdout)
	t := a.NewTable("ATTEMPT", "STARTED", "TOOK", "WORKER", "OUTCOME", "ERROR")
	printRedrive := func() {
		t.Row("-", cli.TimeText(redrives[0].At), "-", "-", "redriven", "")
		redrives = redrives[1:]
	}
	for i, v := range attempts {
		for len(redrives) > 0 && (i >= len(task.EarlierAttempts) || v.follows(redrives[0])) {
			printRedrive()
		}
		took := "-"
		msg := cli.Printable(errorgroup.Headline(v.Error), 100)
		if v.StartedAt != nil && v.EndedAt != nil {
			took = text.Duration(v.EndedAt.Sub(*v.StartedAt))
		}
		// Abbreviating repeats makes changes stand out.
		if i > 0 && v.Error != "" && v.Error == attempts[i-1].Error {
			msg = "(same)"
		}
		t.Row(text.Count(v.Number), cli.TimeText(v.StartedAt), took, cli.WorkerText(v.Worker, v.WorkerVersion, 40), strings.ReplaceAll(v.Outcome, "_", " "), msg)
	}
	for len(redrives) > 0 {
		printRedrive()
	}
	return t.Flush()
}

func (v attemptView) follows(r redriveView) bool {
	return v.StartedAt != nil && r.At != nil && !v.StartedAt.Before(*r.At)
}
