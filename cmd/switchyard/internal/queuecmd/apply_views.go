package queuecmd

import (
	"encoding/json"
	"fmt"
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/queuefile"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

type appliedView struct {
	Namespace          string        `json:"namespace"`
	Diff               bool          `json:"diff"`
	Changes            []*changeView `json:"changes"`
	UnchangedQueues    int           `json:"unchanged_queues"`
	UnchangedSchedules int           `json:"unchanged_schedules"`
	UnchangedLimits    int           `json:"unchanged_limits,omitempty"`
	Warnings           []warningView `json:"warnings"`
}

type changeView struct {
	Action   string           `json:"action"`
	Queue    string           `json:"queue"`
	Schedule string           `json:"schedule,omitempty"`
	State    string           `json:"state"`
	Paused   bool             `json:"paused,omitempty"`
	Settings []differenceView `json:"settings,omitempty"`

	// The change of a limit has no queue.
	Limit string `json:"limit,omitempty"`
	line  int
}

// The states of a change.
const (
	statePlanned = "planned"
	stateDone    = "done"
	stateFailed  = "failed"
	stateUnknown = "unknown"
)

// differenceView has values as a file has them. A default is left out.
type differenceView struct {
	Name string          `json:"name"`
	From json.RawMessage `json:"from,omitempty"`
	To   json.RawMessage `json:"to,omitempty"`
}

type warningView struct {
	Line     int    `json:"line"`
	Queue    string `json:"queue"`
	Schedule string `json:"schedule,omitempty"`
	Limit    string `json:"limit,omitempty"`
	Text     string `json:"text"`
}

const (
	actionCreate = "create"
	actionUpdate = "update"
	actionDelete = "delete"
)

var actions = map[v1.PlannedChange]string{
	v1.PlannedChange_PLANNED_CHANGE_CREATE: actionCreate,
	v1.PlannedChange_PLANNED_CHANGE_UPDATE: actionUpdate,
	v1.PlannedChange_PLANNED_CHANGE_DELETE: actionDelete,
}

func viewChange(change v1.PlannedChange, differences []queuefile.Difference) *changeView {
	settings := cli.Map(differences, func(d queuefile.Difference) differenceView { return differenceView{d.Key, d.From, d.To} })
	return &changeView{Action: actions[change], State: statePlanned, Settings: settings}
}

func subject(queue, schedule string) string {
	if schedule == "" {
		return "queue " + queue
	}
	return "schedule " + queue + "/" + schedule
}

func (c *changeView) subject() string {
	if c.Limit != "" {
		return "limit " + c.Limit
	}
	return subject(c.Queue, c.Schedule)
}

func (w warningView) subject() string {
	if w.Limit != "" {
		return "limit " + w.Limit
	}
	return subject(w.Queue, w.Schedule)
}

func (w warningView) print(a *cli.App, file string) {
	line := fmt.Sprintf("%s: %s: %s", placeText(file, queuefile.Place{Line: w.Line}), w.subject(), w.Text)
	fmt.Fprintln(a.Stderr, "warning:", cli.Printable(line, cli.Unlimited))
}

func (c *changeView) headline(diff bool) string {
	what := c.Action + " " + c.subject()
	if c.Paused && c.Action == actionUpdate {
		what += ", which stays paused"
	}
	switch {
	case diff:
		return "would " + what
	case c.State == stateDone:
		return c.Action + "d" + strings.TrimPrefix(what, c.Action)
	case c.State == stateFailed:
		return "failed: " + what
	case c.State == stateUnknown:
		return "may or may not be done: " + what
	}
	return "not done: " + what
}

// maxValueShown limits a value in the list of changes. -o json has all of it.
const maxValueShown = 200

func valueText(value json.RawMessage) string {
	var s string
	switch {
	case value == nil:
		return "(default)"
	case json.Unmarshal(value, &s) != nil || s == "":
		s = string(value)
	case envelope.Is([]byte(s)):
		return "(encoded)"
	}
	return cli.Printable(s, maxValueShown)
}

// report prints what was done and what was not. failure is the error that has ended the changes.
func (p *application) report(failure error) error {
	var out strings.Builder
	done := 0
	var failed *changeView
	for _, c := range p.view.Changes {
		fmt.Fprintln(&out, c.headline(p.diff))
		for _, d := range c.Settings {
			value := valueText(d.To)
			if c.Action == actionUpdate {
				value = valueText(d.From) + " -> " + value
			}
			fmt.Fprintf(&out, "    %s: %s\n", d.Name, value)
		}
		switch c.State {
		case stateDone:
			done++
		case stateFailed, stateUnknown:
			failed = c
		}
	}
	err := p.a.Done(p.view, "%s%s", out.String(), p.summary(done))
	if failure == nil {
		return err
	}
	code, why := p.a.Explain(failure)
	if done > 0 && code != cli.ExitInterrupted {
		code = cli.ExitPartly
	}
	place := queuefile.Place{Line: failed.line}
	if failed.Limit == "" {
		place = p.file.Find(failed.Queue, failed.Schedule, "")
	}
	at := placeText(p.name, place)
	return cli.Exitf(code, "%s: cannot %s %s: %s; apply the file again for the rest", at, failed.Action, failed.subject(), why)
}

func (p *application) summary(done int) string {
	all := len(p.view.Changes)
	changes := text.Counted(all, "change", "changes")
	switch {
	case all == 0:
		changes = "No changes"
	case p.diff:
		changes += " to make"
	case done < all:
		changes = fmt.Sprintf("%d of %s made", done, changes)
	default:
		changes += " made"
	}
	unchanged := text.Plural(p.view.UnchangedQueues, "queue") + ", " + text.Plural(p.view.UnchangedSchedules, "schedule")
	if len(p.file.Limits) > 0 {
		unchanged += ", " + text.Plural(p.view.UnchangedLimits, "limit")
	}
	return fmt.Sprintf("%s in namespace %q; unchanged: %s.", changes, p.a.Namespace, unchanged)
}
