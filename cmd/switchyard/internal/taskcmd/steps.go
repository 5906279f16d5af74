package taskcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
)

const (
	// The table of a journal has its last shownSteps entries, with up to shownChildren for each gather.
	shownSteps, shownChildren = 50, 10
	// previewBytes limits the values that are fetched for that table.
	previewBytes = 1 << 10
)

// runView is a task with its journal.
type runView struct {
	taskView
	Caller         *refView     `json:"caller,omitempty"`
	Waiting        *stepView    `json:"waiting,omitempty"`
	Steps          []stepView   `json:"steps,omitempty"`
	LogLines       int64        `json:"log_lines,omitempty"`
	JournalBytes   int32        `json:"journal_bytes,omitempty"`
	JournalWarning string       `json:"journal_warning,omitempty"`
	UnreadMessages int32        `json:"unread_messages,omitempty"`
	WorkerWarnings []string     `json:"worker_warnings,omitempty"`
	Streams        []streamView `json:"streams,omitempty"`
}

type refView struct {
	Queue string `json:"queue"`
	ID    string `json:"id"`
}

type stepView struct {
	Name           string     `json:"name"`
	Type           string     `json:"type"`
	State          string     `json:"state"`
	Order          int32      `json:"order,omitempty"`
	Value          *valueView `json:"value,omitempty"`
	Error          string     `json:"error,omitempty"`
	ErrorType      string     `json:"error_type,omitempty"`
	ErrorStack     string     `json:"error_stack,omitempty"`
	ErrorDetails   *valueView `json:"error_details,omitempty"`
	StartedAt      *time.Time `json:"started_at,omitempty"`
	EndedAt        *time.Time `json:"ended_at,omitempty"`
	Deadline       *time.Time `json:"deadline,omitempty"`
	Attempts       int32      `json:"attempts,omitempty"`
	Worker         string     `json:"worker,omitempty"`
	WorkerVersion  string     `json:"worker_version,omitempty"`
	Signals        []string   `json:"signals,omitempty"`
	Signal         string     `json:"signal,omitempty"`
	Children       int32      `json:"children,omitempty"`
	ChildrenEnded  int32      `json:"children_ended,omitempty"`
	ChildrenFailed int32      `json:"children_failed,omitempty"`
	Task           *refView   `json:"task,omitempty"`
	Kind           string     `json:"kind,omitempty"`
	FormerName     string     `json:"former_name,omitempty"`
	Addressee      string     `json:"addressee,omitempty"`
}

func viewRun(t *v1.Task, steps []*v1.Step) runView {
	v := runView{taskView: ViewTask(t), Caller: viewRef(t.GetCaller()), Steps: cli.Map(steps, viewStep), LogLines: t.GetRun().GetLogLines(),
		JournalBytes: t.GetRun().GetBytes(), JournalWarning: t.GetRun().GetWarning(), UnreadMessages: t.GetRun().GetUnreadMessages(),
		WorkerWarnings: t.GetRun().GetWorkerWarnings(), Streams: cli.Map(t.GetRun().GetStreams(), viewStream)}
	if s := t.GetRun().GetWaiting(); s != nil {
		v.Waiting = new(viewStep(s))
	}
	return v
}

func viewRef(ref *v1.TaskRef) *refView {
	if ref == nil {
		return nil
	}
	return &refView{ref.GetQueue(), ref.GetId()}
}

// refText names a task as "task wait" takes it, or returns "" for none.
func refText(ref *v1.TaskRef) string {
	if ref == nil {
		return ""
	}
	return ref.GetQueue() + "/" + ref.GetId()
}

func viewStep(s *v1.Step) stepView {
	d := s.GetDetails()
	e := s.GetError()
	return stepView{
		Name: s.GetName(), Order: s.GetOrder(), Value: viewValue(valueOf(s.GetValue())),
		Type:  strings.ToLower(strings.TrimPrefix(s.GetType().String(), "STEP_TYPE_")),
		State: strings.ToLower(strings.TrimPrefix(s.GetState().String(), "STEP_STATE_")),
		Error: e.GetMessage(), ErrorType: e.GetType(), ErrorStack: e.GetStack(), ErrorDetails: viewValue(valueOf(e.GetDetails())),
		StartedAt: cli.ViewTime(d.GetStartedAt()), EndedAt: cli.ViewTime(d.GetEndedAt()), Deadline: cli.ViewTime(d.GetDeadline()),
		Attempts: d.GetAttempts(), Worker: d.GetWorkerIdentity(), WorkerVersion: d.GetWorkerVersion(), Signals: d.GetSignals(), Signal: s.GetSignal(),
		Children: d.GetChildren(), ChildrenEnded: d.GetChildrenEnded(), ChildrenFailed: d.GetChildrenFailed(), Task: viewRef(s.GetTask()), Kind: d.GetKind(),
		FormerName: s.GetFormerName(), Addressee: d.GetAddressee(),
	}
}

// listSteps returns the journal of a task. Only for JSON does it have large values.
func listSteps(ctx context.Context, a *cli.App, t *v1.Task) (all []*v1.Step, _ error) {
	req := &v1.ListStepsRequest{Namespace: a.Namespace, Queue: t.GetQueue(), Id: t.GetId(), Key: t.GetKey()}
	if !a.JSON() {
		req.MaxValueBytes = previewBytes
	}
	for more := t.GetRun().GetSteps() > 0; more; more = req.PageToken != "" {
		page, err := a.Steps().ListSteps(ctx, req)
		if err != nil {
			return nil, err
		}
		all = append(all, page.GetSteps()...)
		req.PageToken = page.GetNextPageToken()
	}
	return all, nil
}

// awaited says what ends a wait.
func awaited(s *v1.Step) string {
	d := s.GetDetails()
	switch s.GetType() {
	case v1.StepType_STEP_TYPE_RECEIVE:
		return "signal " + strings.Join(cli.Map(d.GetSignals(), strconv.Quote), " or ")
	case v1.StepType_STEP_TYPE_NEXT_MESSAGE:
		return "message " + strings.Join(cli.Map(d.GetSignals(), strconv.Quote), " or ")
	case v1.StepType_STEP_TYPE_RUN:
		return "its next attempt"
	case v1.StepType_STEP_TYPE_GATHER:
		return text.Count(d.GetChildren()-d.GetChildrenEnded()) + " of " + text.Counted(d.GetChildren(), "child", "children")
	default:
		return "the end of its sleep"
	}
}

// outcomeText returns the last column of a step.
func outcomeText(s *v1.Step) string {
	d := s.GetDetails()
	lead := ""
	switch {
	case s.GetState() == v1.StepState_STEP_STATE_ABANDONED && d.GetAddressee() != "":
		return "a redrive has voided it"
	case s.GetState() == v1.StepState_STEP_STATE_ABANDONED:
		return "the handler has gone on without it"
	case s.GetState() == v1.StepState_STEP_STATE_WAITING && s.GetType() == v1.StepType_STEP_TYPE_RUN:
		lead = "until " + cli.TimeText(cli.ViewTime(d.GetDeadline())) + ", after"
	case s.GetState() == v1.StepState_STEP_STATE_WAITING && d.GetDeadline() != nil:
		return "until " + cli.TimeText(cli.ViewTime(d.GetDeadline()))
	case s.GetType() == v1.StepType_STEP_TYPE_GATHER && (s.GetError() == nil || d.GetChildrenFailed() > 0):
		return text.Counted(d.GetChildren(), "child", "children") + ", " + text.Count(d.GetChildrenFailed()) + " failed"
	case s.GetType() == v1.StepType_STEP_TYPE_FINISH && s.GetSignal() == "":
		return "no message was unread"
	case s.GetType() == v1.StepType_STEP_TYPE_FINISH:
		return "message " + strconv.Quote(s.GetSignal()) + " was unread"
	case d.GetAddressee() != "":
		lead = "for step " + strconv.Quote(d.GetAddressee())
	case s.GetSignal() != "" && s.GetType() == v1.StepType_STEP_TYPE_NEXT_MESSAGE:
		lead = "message " + strconv.Quote(s.GetSignal())
	case s.GetSignal() != "":
		lead = "signal " + strconv.Quote(s.GetSignal())
	case len(d.GetSignals()) > 0:
		return "timed out"
	default:
		lead = refText(s.GetTask())
	}
	rest := envelope.Text(s.GetValue().GetPayload())
	if e := s.GetError(); e != nil && (s.GetState() != v1.StepState_STEP_STATE_COMPLETED || s.GetType() == v1.StepType_STEP_TYPE_ADD) {
		rest = errorgroup.Typed(e.GetType(), e.GetMessage())
	} else if rest == "" && d.GetValueBytes() > 0 {
		rest = "(" + text.Plural(d.GetValueBytes(), "byte") + ")"
	}
	return strings.TrimSpace(lead + " " + cli.Printable(rest, 100))
}

// abridge returns the entries for a table. Of many children, it prefers the failed ones and then the unfinished ones.
func abridge(all []*v1.Step) []*v1.Step {
	order := []v1.StepState{v1.StepState_STEP_STATE_FAILED, v1.StepState_STEP_STATE_WAITING, v1.StepState_STEP_STATE_COMPLETED}
	var groups [][]*v1.Step
	for len(all) > 0 {
		n := 1
		for n < len(all) && all[n].GetType() == v1.StepType_STEP_TYPE_CHILD {
			n++
		}
		group := slices.Clone(all[:n])
		if n > 1+shownChildren {
			slices.SortStableFunc(group[1:], func(a, b *v1.Step) int { return slices.Index(order, a.GetState()) - slices.Index(order, b.GetState()) })
		}
		groups = append(groups, group[:min(n, 1+shownChildren)])
		all = all[n:]
	}
	return slices.Concat(groups[max(len(groups)-shownSteps, 0):]...)
}

// printSteps prints the journal of a task, if it has one.
func printSteps(a *cli.App, all []*v1.Step) error {
	if len(all) == 0 {
		return nil
	}
	fmt.Fprintln(a.Stdout)
	t := a.NewTable("STEP", "TYPE", "STATE", "STARTED", "TOOK", "OUTCOME")
	shown := abridge(all)
	for _, s := range shown {
		v := viewStep(s)
		took := "-"
		if v.StartedAt != nil && v.EndedAt != nil && v.EndedAt.After(*v.StartedAt) {
			took = text.Duration(v.EndedAt.Sub(*v.StartedAt))
		}
		if s.GetType() == v1.StepType_STEP_TYPE_CHILD {
			v.Name = "  " + v.Kind
		}
		t.Row(v.Name, v.Type, v.State, cli.TimeText(v.StartedAt), took, cmp.Or(outcomeText(s), "-"))
	}
	if len(shown) < len(all) {
		defer fmt.Fprintf(a.Stderr, "Showing %s of %s entries; -o json has all.\n", text.Count(len(shown)), text.Count(len(all)))
	}
	return t.Flush()
}
