package taskcmd

import (
	"cmp"
	"context"
	"io"
	"maps"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
)

// taskLine is what "task list --jsonl" writes.
type taskLine struct {
	ID             string            `json:"id"`
	Kind           string            `json:"kind"`
	Payload        string            `json:"payload,omitempty"`
	PayloadBase64  []byte            `json:"payload_base64,omitempty"`
	Headers        map[string]string `json:"headers,omitempty"`
	RunAt          *time.Time        `json:"run_at,omitempty"`
	ExpiresAt      *time.Time        `json:"expires_at,omitempty"`
	MaxAttempts    any               `json:"max_attempts,omitempty"`
	LeaseTime      string            `json:"lease_time,omitempty"`
	Timeout        string            `json:"task_timeout,omitempty"`
	KeepResult     string            `json:"keep_result,omitempty"`
	KeepCompleted  string            `json:"keep_completed,omitempty"`
	OnFailure      string            `json:"on_failure,omitempty"`
	OnFailureQueue string            `json:"on_failure_queue,omitempty"`
	OnCancel       bool              `json:"on_cancel,omitempty"`
	Priority       int32             `json:"priority,omitempty"`
	FairnessKey    string            `json:"fairness_key,omitempty"`
	FairnessWeight float32           `json:"fairness_weight,omitempty"`
	Inherited      bool              `json:"children_inherit,omitempty"`
	Key            string            `json:"key,omitempty"`
	Unique         string            `json:"unique,omitempty"`
	UniqueMode     string            `json:"unique_mode,omitempty"`
	Backoff        string            `json:"backoff,omitempty"`
	MaxBackoff     string            `json:"max_backoff,omitempty"`
	Multiplier     float64           `json:"backoff_multiplier,omitempty"`
	Jitter         *float64          `json:"jitter,omitempty"`
	NoBackoff      bool              `json:"no_backoff,omitempty"`

	Cost map[string]float64 `json:"cost,omitempty"`
}

// durationText returns "" for a duration that is not set.
func durationText(d *durationpb.Duration) string {
	if d == nil {
		return ""
	}
	return d.AsDuration().String()
}

func lineOf(t *v1.Task) taskLine {
	retry := cmp.Or(t.GetRetry(), &v1.RetryPolicy{})
	l := taskLine{
		ID: t.GetId(), Kind: t.GetKind(), Headers: t.GetHeaders(), RunAt: cli.ViewTime(t.GetRunAt()),
		LeaseTime: durationText(t.GetLeaseTime()), Priority: t.GetPriority(), OnFailure: t.GetOnFailure().GetKind(), OnFailureQueue: t.GetOnFailure().GetQueue(),
		OnCancel: t.GetOnFailure().GetOnCancel(), Inherited: t.GetChildrenInherit(), Cost: t.GetCost(),
		Timeout: durationText(t.GetTimeout()), KeepResult: durationText(t.GetKeepResult()), KeepCompleted: durationText(t.GetKeepCompleted()),
		FairnessKey: t.GetFairnessKey(), FairnessWeight: t.GetFairnessWeight(), Key: t.GetKey(), Unique: t.GetUnique(),
		Backoff: durationText(retry.InitialBackoff), MaxBackoff: durationText(retry.MaxBackoff), Multiplier: retry.Multiplier, Jitter: retry.Jitter, NoBackoff: retry.NoBackoff,
	}
	if t.GetHeldBy() == v1.HoldReason_HOLD_REASON_SUSPENDED {
		l.RunAt = nil // That is the end of its wait, and a copy starts afresh.
	}
	if t.GetUniqueReplaces() {
		l.UniqueMode = "run-again" // The other modes differ only in the start time, which the line has.
	}
	if t.GetMaxAttempts() < 0 {
		l.MaxAttempts = cli.UnlimitedAttempts
	} else if t.GetMaxAttempts() > 0 {
		l.MaxAttempts = t.GetMaxAttempts()
	}
	if t.GetAttempt() == 0 { // A task that has started no longer expires.
		l.ExpiresAt = cli.ViewTime(t.GetExpiresAt())
	}
	if utf8.Valid(t.GetPayload()) {
		l.Payload = string(t.GetPayload())
	} else {
		l.PayloadBase64 = t.GetPayload()
	}
	return l
}

// getsInFlight limits the calls of complete.
const getsInFlight = 32

// complete replaces listed tasks by those of GetTask, because a list lacks their lease time, retry policy and dependencies.
func complete(ctx context.Context, a *cli.App, conn *cli.Conn, queue string, tasks []*v1.Task) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(getsInFlight)
	for i, t := range tasks {
		g.Go(func() error {
			call, cancel := context.WithTimeout(ctx, a.Timeout)
			defer cancel()
			got, err := conn.Tasks.GetTask(call, &v1.GetTaskRequest{Namespace: a.Namespace, Queue: queue, Id: t.GetId(), Key: t.GetKey()})
			if err != nil && reason.Of(err) != reason.TaskNotFound {
				return err
			}
			tasks[i] = got.GetTask() // nil counts as ended
			return nil
		})
	}
	return g.Wait()
}

// lineWriter writes tasks in the order of a list, which is not that of their adds. A later line replaces an earlier one with
// its unique value, and goes behind it in its group.
type lineWriter struct {
	lost losses
	// newest has, for up to maxRemembered keys and unique values, when the newest task that was written was added.
	newest map[[2]string]time.Time
}

const maxRemembered = 1_000_000

// overtaken reports whether a newer task has been written under a name.
func (w *lineWriter) overtaken(name [2]string, t *v1.Task) bool {
	at, known := w.newest[name]
	if added := t.GetAddedAt().AsTime(); !added.Before(at) && (known || len(w.newest) < maxRemembered) {
		w.newest[name] = added
	}
	return t.GetAddedAt().AsTime().Before(at)
}

func (w *lineWriter) write(out io.Writer, tasks []*v1.Task) error {
	for _, t := range tasks {
		if convert.ShowUnique(t); t.GetUniqueReplaces() && w.overtaken([2]string{t.GetKey(), t.GetUnique()}, t) {
			w.lost["left out because newer content has their unique value"]++
			continue
		}
		if !w.lost.count(t) {
			continue
		}
		if t.GetKey() != "" && w.overtaken([2]string{t.GetKey()}, t) {
			w.lost["written behind a newer task of their key"]++
		}
		if err := cli.WriteJSONLine(out, lineOf(t)); err != nil {
			return err
		}
	}
	return nil
}

// losses counts the tasks that lines cannot describe fully, by what is lost.
type losses map[string]int

// count reports whether a line can be written for the task at all.
func (l losses) count(t *v1.Task) bool {
	ended := !whole(t)
	markedAgain := t.GetPayloadFormat() == v1.PayloadFormat_PAYLOAD_FORMAT_JSON && isJSON(t.GetPayload())
	handler := cmp.Or(t.GetOnFailure(), &v1.FailureHandler{})
	limited := handler.MaxAttempts != 0 || handler.Retry != nil || handler.Timeout != nil || handler.LeaseTime != nil
	for what, lost := range map[string]bool{
		"written without the limits of their failure handler":          limited,
		"left out because they have ended":                             ended && !t.GetPayloadMissing(),
		"left out because their payloads are not restored yet":         t.GetPayloadMissing(),
		"written without what they wait for":                           t.GetWaitingFor() != 0,
		"written without the mode of their unique value":               t.GetUnique() != "" && !t.GetUniqueReplaces(),
		"written as run-again, though they may be replace or debounce": t.GetUniqueReplaces(),
		"written without the mark of their payload as text or JSON":    t.GetPayloadFormat() != v1.PayloadFormat_PAYLOAD_FORMAT_UNSPECIFIED && !markedAgain,
	} {
		if lost {
			l[what]++
		}
	}
	return !ended
}

func (l losses) String() (warnings string) {
	for _, what := range slices.Sorted(maps.Keys(l)) {
		warnings += "warning: tasks " + what + ": " + strconv.Itoa(l[what]) + "\n"
	}
	return warnings
}
