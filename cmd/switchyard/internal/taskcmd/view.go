package taskcmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
)

type taskView struct {
	ID            string            `json:"id"`
	Namespace     string            `json:"namespace"`
	Queue         string            `json:"queue"`
	Kind          string            `json:"kind"`
	State         string            `json:"state"`
	Attempt       *int32            `json:"attempt,omitempty"`
	MaxAttempts   int32             `json:"max_attempts,omitempty"`
	Payload       *string           `json:"payload,omitempty"`
	PayloadBase64 []byte            `json:"payload_base64,omitempty"`
	PayloadFormat string            `json:"payload_format,omitempty"`
	Headers       map[string]string `json:"headers,omitempty"`
	AddedAt       *time.Time        `json:"added_at,omitempty"`
	RunAt         *time.Time        `json:"run_at,omitempty"`
	LeaseDeadline *time.Time        `json:"lease_deadline,omitempty"`
	LeasedAt      *time.Time        `json:"leased_at,omitempty"`
	RenewedAt     *time.Time        `json:"lease_renewed_at,omitempty"`
	Worker        string            `json:"worker,omitempty"`
	WorkerVersion string            `json:"worker_version,omitempty"`
	LastError     string            `json:"last_error,omitempty"`
	ErrorHeadline string            `json:"error_headline,omitempty"`
	ErrorGroup    string            `json:"error_group,omitempty"`
	ErrorType     string            `json:"error_type,omitempty"`
	ErrorDetails  *valueView        `json:"error_details,omitempty"`
	DeadAt        *time.Time        `json:"dead_at,omitempty"`
	Death         *deathView        `json:"death,omitempty"`
	ExpiresAt     *time.Time        `json:"expires_at,omitempty"`

	PayloadMissing bool `json:"payload_missing,omitempty"`

	Priority       int32   `json:"priority,omitempty"`
	FairnessKey    string  `json:"fairness_key,omitempty"`
	FairnessWeight float32 `json:"fairness_weight,omitempty"`

	Key          string `json:"key,omitempty"`
	Unique       string `json:"unique,omitempty"`
	Sequence     uint64 `json:"sequence,omitempty,string"`
	HeldBy       string `json:"held_by,omitempty"`
	WaitingFor   int64  `json:"waiting_for,omitempty"`
	BatchMembers int64  `json:"batch_members,omitempty"`
	BlockedBy    string `json:"blocked_by,omitempty"`
	SupersededBy string `json:"superseded_by,omitempty"`

	DeadLetterQueue string `json:"dead_letter_queue,omitempty"`

	Progress        *progressView `json:"progress,omitempty"`
	Checkpoint      *valueView    `json:"checkpoint,omitempty"`
	Result          *valueView    `json:"result,omitempty"`
	ResultState     string        `json:"result_state,omitempty"`
	CompletedAt     *time.Time    `json:"completed_at,omitempty"`
	ResultKeptUntil *time.Time    `json:"result_kept_until,omitempty"`
	KeptUntil       *time.Time    `json:"kept_until,omitempty"`

	// These settings are set only if the task has its own.
	Timeout         *float64   `json:"timeout_seconds,omitempty"`
	OnFailure       string     `json:"on_failure,omitempty"`
	OnFailureQueue  string     `json:"on_failure_queue,omitempty"`
	OnCancel        bool       `json:"on_cancel,omitempty"`
	FailureHandler  *refView   `json:"failure_handler,omitempty"`
	FailedTask      *refView   `json:"failed_task,omitempty"`
	Step            string     `json:"step,omitempty"`
	ChildrenInherit bool       `json:"children_inherit,omitempty"`
	FailureHandled  bool       `json:"failure_handled,omitempty"`
	KeepResult      *float64   `json:"keep_result_seconds,omitempty"`
	KeepCompleted   *float64   `json:"keep_completed_seconds,omitempty"`
	LeaseTime       *float64   `json:"lease_time_seconds,omitempty"`
	Retry           *RetryView `json:"retry,omitempty"`

	Cost map[string]float64 `json:"cost,omitempty"`

	Attempts        []attemptView `json:"attempts,omitempty"`
	EarlierAttempts []attemptView `json:"earlier_attempts,omitempty"`
	Redrives        []redriveView `json:"redrives,omitempty"`
	EndedAt         *time.Time    `json:"ended_at,omitempty"`

	// Only a search sets these.
	RunTime        *float64   `json:"run_time_seconds,omitempty"`
	PayloadExcerpt string     `json:"payload_excerpt,omitempty"`
	TotalTime      *float64   `json:"total_time_seconds,omitempty"`
	HeaderExcerpt  string     `json:"header_excerpt,omitempty"`
	TextMatch      *matchView `json:"text_match,omitempty"`
	ErrorMatch     *matchView `json:"error_match,omitempty"`
}

type deathView struct {
	Queue           string `json:"queue,omitempty"`
	Attempts        int32  `json:"attempts"`
	Error           string `json:"error"`
	Cause           string `json:"cause"`
	DependencyQueue string `json:"dependency_queue,omitempty"`
	DependencyID    string `json:"dependency_id,omitempty"`
}

// whole reports whether more is known of a task than how it ended.
func whole(t *v1.Task) bool { return t.GetMaxAttempts() != 0 || t.GetKeptUntil() != nil }

// attemptText returns the number of a task's attempt, with the limit unless the task has ended.
func attemptText(t *v1.Task, of string) string {
	switch {
	case !whole(t):
		return ""
	case t.GetMaxAttempts() == 0:
		return fmt.Sprint(t.GetAttempt())
	}
	return fmt.Sprint(t.GetAttempt()) + of + cli.AttemptsText(t.GetMaxAttempts())
}

func ViewTask(t *v1.Task) taskView {
	v := taskView{
		ID: t.GetId(), Namespace: t.GetNamespace(), Queue: t.GetQueue(), Kind: t.GetKind(),
		State: cli.StateName(t.GetState()), MaxAttempts: t.GetMaxAttempts(),
		Headers: t.GetHeaders(), AddedAt: cli.ViewTime(t.GetAddedAt()), RunAt: cli.ViewTime(t.GetRunAt()),
		LeaseDeadline: cli.ViewTime(t.GetLeaseDeadline()), Worker: t.GetWorkerIdentity(),
		LeasedAt: cli.ViewTime(t.GetLeasedAt()), RenewedAt: cli.ViewTime(t.GetLeaseRenewedAt()),
		LastError: t.GetLastError(), ErrorHeadline: Headline(t), ErrorGroup: t.GetErrorGroup(),
		DeadAt: cli.ViewTime(t.GetDeadAt()), ExpiresAt: cli.ViewTime(t.GetExpiresAt()),
		Priority: t.GetPriority(), FairnessKey: t.GetFairnessKey(), FairnessWeight: t.GetFairnessWeight(),
		Key: t.GetKey(), Unique: t.GetUnique(), Sequence: t.GetSequence(), WaitingFor: t.GetWaitingFor(),
		BatchMembers: t.GetBatchMembers(), BlockedBy: t.GetBlockedBy(), SupersededBy: t.GetSupersededBy(), Attempts: viewAttempts(t.GetAttempts()),
		LeaseTime: cli.ViewSeconds(t.GetLeaseTime()), Retry: ViewRetry(t.GetRetry()), DeadLetterQueue: t.GetDeadLetterQueue(),
		OnFailure: t.GetOnFailure().GetKind(), OnFailureQueue: t.GetOnFailure().GetQueue(), OnCancel: t.GetOnFailure().GetOnCancel(),
		FailureHandler: viewRef(t.GetFailureHandler()), FailedTask: viewRef(t.GetFailedTask()), FailureHandled: t.GetFailureHandled(),
		Step: t.GetStep(), ChildrenInherit: t.GetChildrenInherit(), Cost: t.GetCost(),
		Timeout: cli.ViewSeconds(t.GetTimeout()), KeepResult: cli.ViewSeconds(t.GetKeepResult()), KeepCompleted: cli.ViewSeconds(t.GetKeepCompleted()),
		WorkerVersion: t.GetWorkerVersion(), ErrorType: t.GetErrorParts().GetType(), ErrorDetails: viewValue(valueOf(t.GetErrorParts().GetDetails())),
		Progress: viewProgress(t.GetProgress()), Checkpoint: viewValue(valueOf(t.GetCheckpoint())), Result: viewValue(valueOf(t.GetResult())),
		CompletedAt: cli.ViewTime(t.GetCompletedAt()), ResultKeptUntil: cli.ViewTime(t.GetResultKeptUntil()), KeptUntil: cli.ViewTime(t.GetKeptUntil()),
		EarlierAttempts: viewAttempts(t.GetEarlier().GetAttempts()), Redrives: cli.Map(t.GetEarlier().GetRedrives(), viewRedrive),
		EndedAt: cli.ViewTime(t.GetEndedAt()), RunTime: cli.ViewSeconds(t.GetRunTime()), PayloadExcerpt: t.GetPayloadExcerpt(),
		TotalTime: cli.ViewSeconds(t.GetTotalTime()), HeaderExcerpt: t.GetHeaderExcerpt(),
		TextMatch: viewMatch(t.GetTextMatch()), ErrorMatch: viewMatch(t.GetErrorMatch()),
	}
	if state := t.GetResultState(); state != v1.ResultState_RESULT_STATE_UNSPECIFIED {
		v.ResultState = strings.ToLower(strings.TrimPrefix(state.String(), "RESULT_STATE_"))
	}
	if format := t.GetPayloadFormat(); format != v1.PayloadFormat_PAYLOAD_FORMAT_UNSPECIFIED {
		v.PayloadFormat = strings.ToLower(strings.TrimPrefix(format.String(), "PAYLOAD_FORMAT_"))
	}
	if d := t.GetDeath(); d != nil {
		cause := strings.ToLower(strings.TrimPrefix(d.GetCause().String(), "DEATH_CAUSE_"))
		v.Death = &deathView{d.GetQueue(), d.GetAttempts(), d.GetError(), cause, d.GetDependency().GetQueue(), d.GetDependency().GetId()}
	}
	if by := t.GetHeldBy(); by != v1.HoldReason_HOLD_REASON_UNSPECIFIED {
		v.HeldBy = strings.ToLower(strings.TrimPrefix(by.String(), "HOLD_REASON_"))
	}
	v.PayloadMissing = t.GetPayloadMissing()
	if !whole(t) {
		return v // it has ended: only its end is known
	}
	v.Attempt = &t.Attempt
	// A payload that is text reads as text; anything else is base64.
	if p := t.GetPayload(); utf8.Valid(p) {
		v.Payload = new(string(p))
	} else {
		v.PayloadBase64 = p
	}
	return v
}

type RetryView struct {
	InitialBackoff *float64 `json:"initial_backoff_seconds,omitempty"`
	MaxBackoff     *float64 `json:"max_backoff_seconds,omitempty"`
	Multiplier     float64  `json:"multiplier,omitempty"`
	Jitter         *float64 `json:"jitter,omitempty"`
	NoBackoff      bool     `json:"no_backoff,omitempty"`
}

func ViewRetry(r *v1.RetryPolicy) *RetryView {
	if r == nil {
		return nil
	}
	return &RetryView{
		InitialBackoff: cli.ViewSeconds(r.GetInitialBackoff()),
		MaxBackoff:     cli.ViewSeconds(r.GetMaxBackoff()),
		Multiplier:     r.GetMultiplier(),
		Jitter:         r.Jitter,
		NoBackoff:      r.GetNoBackoff(),
	}
}

// waitsFor says why a task is held, or returns "".
func waitsFor(task *v1.Task) string {
	switch task.GetHeldBy() {
	case v1.HoldReason_HOLD_REASON_KEY_CONCURRENCY:
		return "its key, which is at its concurrency limit"
	case v1.HoldReason_HOLD_REASON_GROUP:
		return "an earlier task of its key"
	case v1.HoldReason_HOLD_REASON_FAILURE_HANDLER:
		return "its failure handler to finish or to be withdrawn"
	case v1.HoldReason_HOLD_REASON_RUN_AGAIN:
		return "another task with the same unique value"
	case v1.HoldReason_HOLD_REASON_SUSPENDED:
		if s := task.GetRun().GetWaiting(); s != nil {
			return fmt.Sprintf("%s, at step %q", awaited(s), s.GetName())
		}
		return "its redrive to take effect"
	case v1.HoldReason_HOLD_REASON_DEPENDENCY:
		if task.GetWaitingFor() < 0 {
			return "its batch, which is still open"
		}
		return text.Plural(task.GetWaitingFor(), "other task")
	}
	return ""
}

const hiddenPayload = `empty, or hidden because you lack the "payloads" right`

// mayBeHidden reports whether the server may have left out the payload of a task. It does not say so.
func mayBeHidden(a *cli.App, task *v1.Task) bool {
	return (a.HasKey() || a.Cert != "") && whole(task) && len(task.GetPayload()) == 0 && len(task.GetHeaders()) == 0
}

var absentResults = map[v1.ResultState]string{
	v1.ResultState_RESULT_STATE_EXPIRED:  "no longer kept",
	v1.ResultState_RESULT_STATE_WITHHELD: `hidden because you lack the "payloads" right`,
}

func printTask(a *cli.App, task *v1.Task) error {
	v := ViewTask(task)
	t := a.NewTable()
	t.Field("Task", v.ID)
	t.Field("Queue", v.Queue)
	t.Field("Namespace", v.Namespace)
	t.Field("Kind", cli.Printable(v.Kind, 255))
	t.Field("State", v.State)
	t.Field("Waiting for", waitsFor(task))
	t.Field("Caller", refText(task.GetCaller()))
	t.Field("Blocked by", v.BlockedBy)
	t.Field("Superseded by", v.SupersededBy)
	t.Field("Dead letter in", v.DeadLetterQueue)
	if v.BatchMembers > 0 || v.WaitingFor < 0 {
		t.Field("Members", text.Count(v.BatchMembers)+" joined")
	}
	t.Field("Key", v.Key)
	t.Field("Unique", v.Unique)
	t.Field("Attempt", attemptText(task, " of "))
	t.Field("Added", cli.TimeText(v.AddedAt))
	if task.GetHeldBy() == v1.HoldReason_HOLD_REASON_SUSPENDED {
		t.Field("Wait ends by", cli.TimeText(v.RunAt))
	} else {
		t.Field("Runs at", cli.TimeText(v.RunAt))
	}
	t.Field("Leased until", cli.TimeText(v.LeaseDeadline))
	t.Field("Completed", cli.TimeText(v.CompletedAt))
	if v.CompletedAt == nil {
		t.Field("Ended", cli.TimeText(v.EndedAt))
	}
	t.Field("Kept until", cli.TimeText(v.KeptUntil))
	t.Field("Worker", cli.Printable(v.Worker, 255))
	t.Field("Worker version", v.WorkerVersion)
	t.Field("Progress", v.Progress.line(cli.Unlimited))
	t.Field("Checkpoint", valueText(task.GetCheckpoint()))
	t.Field("Error type", v.ErrorType)
	// A stack trace is of little use on one line.
	label := "Last error"
	for line := range strings.Lines(v.LastError) {
		t.Row(label, cmp.Or(strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    "), " "))
		label = ""
	}
	t.Field("Error details", valueText(task.GetErrorParts().GetDetails()))
	t.Field("Dead since", cli.TimeText(v.DeadAt))
	if v.Priority != 0 && v.Priority != cli.UsualPriority {
		t.Field("Priority", text.Count(v.Priority))
	}
	if v.FairnessKey != "" {
		t.Field("Fairness key", fmt.Sprintf("%s, weight %g", cli.Printable(v.FairnessKey, 80), v.FairnessWeight))
	}
	t.Field("Cost", cli.CostText(v.Cost))
	t.Field("Expires", cli.TimeText(v.ExpiresAt))
	t.Field("Task timeout", durationText(task.GetTimeout()))
	if h := task.GetOnFailure(); h != nil {
		t.Field("On failure", fmt.Sprintf("%q in queue %q", h.GetKind(), cmp.Or(h.GetQueue(), task.GetQueue())))
	}
	if task.GetOnFailure().GetOnCancel() {
		t.Field("On cancel", "the same")
	}
	t.Field("Warning", task.GetRun().GetWarning())
	if n := task.GetRun().GetUnreadMessages(); n > 0 {
		t.Field("Unread messages", text.Count(n))
	}
	for _, warning := range task.GetRun().GetWorkerWarnings() {
		t.Field("Warning", cli.Printable(warning, api.MaxRunWarningBytes))
	}
	t.Field("Failure handler", refText(task.GetFailureHandler()))
	t.Field("Failed task", refText(task.GetFailedTask()))
	if task.GetFailureHandled() {
		t.Field("Failure", "already handled; a redrive could contradict that")
	}
	t.Field("Keep result", durationText(task.GetKeepResult()))
	t.Field("Keep completed", durationText(task.GetKeepCompleted()))
	for _, name := range slices.Sorted(maps.Keys(v.Headers)) {
		t.Field("Header", cli.Printable(name, 255)+": "+cli.Printable(v.Headers[name], 1000))
	}
	if v.PayloadMissing {
		t.Field("Payload", "not restored from the backup yet")
	} else if mayBeHidden(a, task) {
		t.Field("Payload", hiddenPayload)
	} else if v.Payload != nil || v.PayloadBase64 != nil {
		t.Field("Payload", dataText(task.GetPayload()))
	}
	t.Field("Result", cmp.Or(valueText(task.GetResult()), absentResults[task.GetResultState()]))
	t.Field("Result until", cli.TimeText(v.ResultKeptUntil))
	if n := task.GetRun().GetLogLines(); n > 0 {
		t.Field("Log", text.Plural(n, "line")+"; see: "+a.Command("task logs", v.Queue, v.ID))
	}
	for _, s := range task.GetRun().GetStreams() {
		command := a.Command("task stream", v.Queue, v.ID, s.GetName())
		t.Field("Stream", text.Counted(s.GetEntries(), "entry", "entries")+"; see: "+cli.Printable(command, cli.Unlimited))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	return printAttempts(a, &v)
}

// Headline returns what a list shows of a task's last error. Older servers do not send it.
func Headline(t *v1.Task) string {
	if line := t.GetErrorHeadline(); line != "" {
		return line
	}
	return errorgroup.Headline(t.GetLastError())
}
