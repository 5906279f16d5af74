package queuecmd

import (
	"fmt"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

type errorGroupsView struct {
	Groups       []errorGroupView `json:"groups"`
	Tasks        int64            `json:"tasks"`
	HiddenGroups int32            `json:"hidden_groups"`
	HiddenTasks  int64            `json:"hidden_tasks"`
	OtherTasks   int64            `json:"other_tasks"`
	StoppedEarly bool             `json:"stopped_early"`

	UnreadablePayloads *int64 `json:"unreadable_payloads,omitempty"`
}

type errorGroupView struct {
	ID        string           `json:"id"`
	Pattern   string           `json:"pattern"`
	Text      string           `json:"text"`
	ErrorType string           `json:"error_type,omitempty"`
	Retrying  int64            `json:"retrying"`
	Dead      int64            `json:"dead"`
	Status    string           `json:"status"`
	CameBack  bool             `json:"came_back,omitempty"`
	MarkedAt  *time.Time       `json:"marked_at,omitempty"`
	FirstAt   *time.Time       `json:"first_at,omitempty"`
	NewestAt  *time.Time       `json:"newest_at,omitempty"`
	Sample    errorSampleView  `json:"sample"`
	Kinds     valuesView       `json:"kinds"`
	Steps     valuesView       `json:"steps,omitzero"`
	Versions  valuesView       `json:"worker_versions,omitzero"`
	Varied    []valuesView     `json:"varied"`
	LastHour  errorHistoryView `json:"last_hour"`
	LastDay   errorHistoryView `json:"last_day"`
}

type errorHistoryView struct {
	Start *time.Time `json:"start,omitempty"`
	Step  *float64   `json:"step_seconds,omitempty"`
	Tasks []int64    `json:"tasks,omitempty"`
}

func viewErrorHistory(h *v1.ErrorGroup_History) errorHistoryView {
	return errorHistoryView{cli.ViewTime(h.GetStart()), cli.ViewSeconds(h.GetStep()), h.GetTasks()}
}

type errorSampleView struct {
	TaskID   string `json:"task_id"`
	Kind     string `json:"kind"`
	Error    string `json:"error"`
	Attempts int32  `json:"attempts"`
	Worker   string `json:"worker,omitempty"`
	Version  string `json:"worker_version,omitempty"`
}

type valuesView struct {
	Type       string           `json:"type"`
	Top        []valueCountView `json:"top"`
	OtherTasks int64            `json:"other_tasks"`
}

type valueCountView struct {
	Value string `json:"value"`
	Tasks int64  `json:"tasks"`
}

func viewErrorGroups(r *v1.ListErrorGroupsResponse) errorGroupsView {
	v := errorGroupsView{[]errorGroupView{}, r.GetTasks(), r.GetHiddenGroups(), r.GetHiddenTasks(), r.GetOtherTasks(), r.GetStoppedEarly(), r.UnreadablePayloads}
	for _, g := range r.GetGroups() {
		s := g.GetSample()
		group := errorGroupView{
			ID: g.GetId(), Pattern: g.GetPattern(), Text: g.GetText(), Retrying: g.GetRetrying(), Dead: g.GetDead(),
			Status: strings.ToLower(strings.TrimPrefix(g.GetStatus().String(), "ERROR_STATUS_")), CameBack: g.GetCameBack(),
			MarkedAt: cli.ViewTime(g.GetMarkedAt()), FirstAt: cli.ViewTime(g.GetFirstAt()), NewestAt: cli.ViewTime(g.GetNewestAt()),
			Sample:    errorSampleView{s.GetTaskId(), s.GetKind(), s.GetError(), s.GetAttempts(), s.GetWorkerIdentity(), s.GetWorkerVersion()},
			ErrorType: g.GetErrorType(), Versions: viewValues(g.GetWorkerVersions()), Steps: viewValues(g.GetSteps()),
			Kinds: viewValues(g.GetKinds()), Varied: cli.Map(g.GetVaried(), viewValues),
			LastHour: viewErrorHistory(g.GetLastHour()), LastDay: viewErrorHistory(g.GetLastDay()),
		}
		v.Groups = append(v.Groups, group)
	}
	return v
}

func viewValues(p *v1.ErrorGroup_Values) valuesView {
	v := valuesView{Type: p.GetType(), OtherTasks: p.GetOtherTasks()}
	for _, n := range p.GetTop() {
		v.Top = append(v.Top, valueCountView{n.GetValue(), n.GetTasks()})
	}
	return v
}

// typedText is the text of the error, which need not name its type.
func (g *errorGroupView) typedText() string {
	if strings.HasPrefix(g.Text, g.ErrorType) {
		return g.Text
	}
	return g.ErrorType + ": " + g.Text
}

func (g *errorGroupView) statusText() string {
	switch {
	case g.CameBack && g.Status == "failing":
		return "failing again"
	case g.CameBack:
		return "recurred, " + g.Status
	case g.Status == "failing":
		return "still failing"
	}
	return g.Status
}

// print writes a line for each of the most frequent values.
func (v *valuesView) print(t *cli.Table, name string) {
	const shown = 4
	others := v.OtherTasks
	for i, n := range v.Top {
		if i >= shown {
			others += n.Tasks
			continue
		}
		t.Row(name, fmt.Sprintf("%s (%s)", cli.Printable(n.Value, 100), text.Count(n.Tasks)))
		name = ""
	}
	if others > 0 {
		t.Row(name, fmt.Sprintf("others (%s)", text.Count(others)))
	}
}
