package taskcmd

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// erasureView is an erasure as -o json prints it.
type erasureView struct {
	ID          string              `json:"id"`
	Namespace   string              `json:"namespace"`
	State       string              `json:"state"`
	DryRun      bool                `json:"dry_run"`
	HistoryOnly bool                `json:"history_only"`
	Digest      string              `json:"digest"`
	Pass        int32               `json:"pass"`
	Examined    int64               `json:"examined"`
	Total       int64               `json:"total"`
	Erased      int64               `json:"erased"`
	Cancelled   int64               `json:"cancelled"`
	Related     int64               `json:"related"`
	Objects     int64               `json:"objects"`
	Gaps        []gapView           `json:"gaps"`
	Pending     []pendingMemberView `json:"pending"`
	StartedAt   *time.Time          `json:"started_at"`
	StartedBy   string              `json:"started_by,omitempty"`
	ErasedAt    *time.Time          `json:"erased_at,omitempty"`
	EndedAt     *time.Time          `json:"ended_at,omitempty"`
	Problem     string              `json:"problem,omitempty"`
}

type gapView struct {
	Reason      string   `json:"reason"`
	Queue       string   `json:"queue,omitempty"`
	Count       int64    `json:"count"`
	Description string   `json:"description"`
	TaskIDs     []string `json:"task_ids,omitempty"`
}

type pendingMemberView struct {
	ReplicaSet string `json:"replica_set"`
	Member     string `json:"member,omitempty"`
	Status     string `json:"status"`
}

func viewErasure(e *v1.Erasure) erasureView {
	return erasureView{
		ID: e.GetId(), Namespace: e.GetNamespace(), State: switchyard.ErasureState(e.GetState()).String(), DryRun: e.GetDryRun(), Digest: e.GetDigest(),
		Pass: e.GetPass(), Examined: e.GetExamined(), Total: e.GetTotal(),
		Erased: e.GetErased(), Cancelled: e.GetCancelled(), Related: e.GetRelated(), Objects: e.GetObjects(),
		Gaps: cli.Map(e.GetGaps(), viewGap), Pending: cli.Map(e.GetPending(), viewPendingMember),
		StartedAt: cli.ViewTime(e.GetStartedAt()), StartedBy: e.GetStartedBy(), ErasedAt: cli.ViewTime(e.GetErasedAt()), EndedAt: cli.ViewTime(e.GetEndedAt()),
		HistoryOnly: e.GetHistoryOnly(), Problem: e.GetProblem(),
	}
}

func viewGap(gap *v1.ErasureGap) gapView {
	why := strings.ToLower(strings.TrimPrefix(gap.GetReason().String(), "ERASURE_GAP_REASON_"))
	return gapView{Reason: why, Queue: gap.GetQueue(), Count: gap.GetCount(), Description: gap.GetDescription(), TaskIDs: gap.GetTaskIds()}
}

func viewPendingMember(m *v1.PendingMember) pendingMemberView {
	return pendingMemberView{ReplicaSet: m.GetReplicaSet(), Member: m.GetMember(), Status: m.GetStatus()}
}

func (v erasureView) stateText() string {
	if v.DryRun {
		return v.State + " (dry run)"
	}
	return v.State
}

func printErasure(a *cli.App, e *v1.Erasure) error {
	v := viewErasure(e)
	if a.JSON() {
		return a.PrintJSON(v)
	}
	t := a.NewTable()
	t.Field("Erasure", v.ID)
	t.Field("Namespace", v.Namespace)
	t.Field("Digest", v.Digest)
	t.Field("State", v.stateText())
	if v.HistoryOnly {
		t.Field("Scope", "history only")
	}
	t.Field("Problem", v.Problem)
	t.Field("Examined", examinedText(e))
	t.Field("Erased", text.Count(v.Erased))
	t.Field("Cancelled", text.Count(v.Cancelled))
	t.Field("Related", text.Count(v.Related))
	t.Field("Objects", text.Count(v.Objects))
	t.Field("Started", cli.TimeText(v.StartedAt))
	t.Field("Started by", v.StartedBy)
	t.Field("Last erased", cli.TimeText(v.ErasedAt))
	t.Field("Ended", cli.TimeText(v.EndedAt))
	if err := t.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprint(a.Stdout, erasureAdvice(a, e))
	return err
}

func examinedText(e *v1.Erasure) string {
	return fmt.Sprintf("%s of about %s in pass %d", text.Count(e.GetExamined()), text.Count(e.GetTotal()), max(e.GetPass(), 1))
}

// erasureSummary returns the line that says what an erasure has done.
func erasureSummary(e *v1.Erasure) string {
	counts := fmt.Sprintf("%s (%s unfinished, %s related)", text.Plural(e.GetErased(), "task"), text.Count(e.GetCancelled()), text.Count(e.GetRelated()))
	if e.GetDryRun() {
		return "would erase " + counts + "\n"
	}
	return fmt.Sprintf("erased %s; erasure %s is %s\n", counts, e.GetId(), switchyard.ErasureState(e.GetState()))
}

// erasureAdvice returns the lines about what is left to do.
func erasureAdvice(a *cli.App, e *v1.Erasure) string {
	lines := gapsText(e)
	if e.GetState() == v1.ErasureState_ERASURE_STATE_CLEANING {
		lines += "The tasks may still be in files. To wait for that: " + a.Command("erasure get", e.GetId(), "--wait") + "\n"
	}
	for _, m := range e.GetPending() {
		lines += "  " + cli.Printable(pendingText(m), cli.Unlimited) + "\n"
	}
	if e.GetObjects() > 0 && counted(e) {
		lines += fmt.Sprintf("The tasks name %s, which the server cannot delete. To list them: %s\n",
			text.Plural(e.GetObjects(), "offloaded object"), a.Command("erasure get", e.GetId(), "--objects"))
	}
	return lines
}

func gapsText(e *v1.Erasure) string {
	if len(e.GetGaps()) == 0 {
		return ""
	}
	var lines strings.Builder
	lines.WriteString("Gaps:\n")
	for _, gap := range cli.Map(e.GetGaps(), viewGap) {
		fmt.Fprintf(&lines, "  %s: %s\n", gap.Reason, cli.Printable(gap.Description, cli.Unlimited))
	}
	return lines.String()
}

func pendingText(m *v1.PendingMember) string {
	if m.GetMember() == "" {
		return fmt.Sprintf("replica set %s: %s", m.GetReplicaSet(), m.GetStatus())
	}
	return fmt.Sprintf("member %s of replica set %s: %s", m.GetMember(), m.GetReplicaSet(), m.GetStatus())
}

func erasureProgress(e *v1.Erasure) string {
	parts := []string{text.Count(e.GetErased()) + " erased"}
	if e.GetDryRun() {
		parts[0] = text.Count(e.GetErased()) + " to erase"
	}
	switch e.GetState() {
	case v1.ErasureState_ERASURE_STATE_CLEANING:
		parts = append(parts, "cleaning files")
		parts = append(parts, cli.Map(e.GetPending(), pendingText)...)
	case v1.ErasureState_ERASURE_STATE_STOPPING:
		parts = append(parts, "stopping")
	default:
		parts = append(parts, "examined "+examinedText(e))
	}
	if e.GetProblem() != "" {
		parts = append(parts, e.GetProblem())
	}
	return cli.Printable(strings.Join(parts, "; "), 200)
}

// usualGaps are those that even a thorough erasure has, and that another one would not close.
var usualGaps = []v1.ErasureGapReason{
	v1.ErasureGapReason_ERASURE_GAP_REASON_OUTSIDE,
	v1.ErasureGapReason_ERASURE_GAP_REASON_NOT_KEPT,
	v1.ErasureGapReason_ERASURE_GAP_REASON_ORPHANED,
	v1.ErasureGapReason_ERASURE_GAP_REASON_GATHERED,
	v1.ErasureGapReason_ERASURE_GAP_REASON_QUOTED,
	v1.ErasureGapReason_ERASURE_GAP_REASON_OPERATION,
}

// erasureOutcome returns an error if an erasure has left something that needs attention.
func erasureOutcome(e *v1.Erasure) error {
	if err := erasureIncomplete(e); err != nil {
		return err
	}
	var reasons []string
	for _, gap := range e.GetGaps() {
		if why := viewGap(gap).Reason; !slices.Contains(usualGaps, gap.GetReason()) && !slices.Contains(reasons, why) {
			reasons = append(reasons, why)
		}
	}
	if len(reasons) == 0 {
		return nil
	}
	return cli.Exitf(cli.ExitPartly, "these gaps need attention: %s", strings.Join(reasons, ", "))
}

// erasureIncomplete returns an error if an erasure has ended before it was done.
func erasureIncomplete(e *v1.Erasure) error {
	switch e.GetState() {
	case v1.ErasureState_ERASURE_STATE_STOPPED:
		return cli.Exitf(cli.ExitPartly, "erasure %s was stopped after %s", e.GetId(), text.Plural(e.GetErased(), "task"))
	case v1.ErasureState_ERASURE_STATE_FAILED:
		return cli.Exitf(cli.ExitFailed, "erasure %s failed: %s", e.GetId(), e.GetProblem())
	}
	return nil
}
