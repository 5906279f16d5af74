package explaincmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

// addLateAfter adds the flag that says when a queue is behind.
func addLateAfter(c *cobra.Command, d *time.Duration) {
	c.Flags().DurationVar(d, "late-after", time.Minute, "a queue is behind when its oldest ready task has waited longer than this")
}

// explainQueue shows why a queue is behind.
func explainQueue(ctx context.Context, a *cli.App, conn *cli.Conn, req *v1.ExplainQueueRequest) error {
	resp, err := conn.Queues.ExplainQueue(ctx, req)
	if err != nil {
		return err
	}
	// The explanation is worth having even while the node with the history is being replaced.
	wait, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	history, err := conn.Queues.GetQueueHistory(wait, &v1.GetQueueHistoryRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue()})
	if err != nil {
		_, why := a.Explain(err)
		fmt.Fprintf(a.Stderr, "cannot read the last hour: %s\n", why)
	}
	if a.JSON() {
		v := viewQueueTrend(req.GetQueue(), resp.GetExplanation(), history.GetMinutes())
		v.Forecast = viewForecast(resp.GetForecast())
		return a.PrintJSON(v)
	}
	err = printQueueExplanation(a, req.GetQueue(), resp, history.GetMinutes(), time.Now())
	if err == nil && resp.GetForecast() != nil {
		err = printForecast(a, resp.GetForecast(), req.GetWhatIf())
	}
	return err
}

// silentText says which silent workers hold tasks, and until when.
func silentText(s *v1.SilentLeases) string {
	names := make([]string, len(s.GetWorkers()))
	for i, name := range s.GetWorkers() {
		names[i] = cmp.Or(cli.Printable(name, 80), "(unnamed)")
	}
	if more := int(s.GetWorkerCount()) - len(names); more > 0 {
		names = append(names, text.Count(more)+" more")
	}
	return fmt.Sprintf("%s leased until %s by %s (no heartbeat for %s)",
		text.Plural(s.GetTasks(), "task"), cli.TimeText(cli.ViewTime(s.GetUntil())), strings.Join(names, ", "), cli.SpanText(s.GetSilentFor()))
}

// verdict is the first line about a queue.
func verdict(queue string, e *v1.QueueExplanation, now time.Time) string {
	switch {
	case e.GetBehind():
		return queue + " has been behind since " + sinceText(e, now) + ": " + e.GetSummary()
	case trouble(e) != "" && !waitsByItself(e):
		return queue + " is " + trouble(e) + ": " + e.GetSummary()
	case len(e.GetFindings()) > 0 && finding.Cause(e.GetFindings()[0].GetCause()).IsState():
		return queue + " is " + e.GetSummary()
	}
	return queue + ": " + e.GetSummary()
}

// waitsByItself reports whether the queue waits for a hold or for retries. Its summary then has the word of trouble already.
func waitsByItself(e *v1.QueueExplanation) bool {
	return e.GetCause() == v1.QueueExplanation_CAUSE_BACKING_OFF || e.GetCause() == v1.QueueExplanation_CAUSE_RETRYING
}

// printWorkers adds the rows about the workers that a queue has and needs.
func printWorkers(t *cli.Table, w *v1.WorkerDemand) {
	present, needed := text.Count(w.GetPresent()), "unknown until workers complete more tasks"
	if w.GetRatePerWorker() > 0 {
		present += " (a busy worker completes " + text.PerSecond(w.GetRatePerWorker()) + ")"
	}
	if w.ToKeepUp != nil {
		needed = fmt.Sprintf("%s to keep up, %s to drain the backlog within an hour", text.Plural(w.GetToKeepUp(), "worker"), text.Count(w.GetToFinishInHour()))
	}
	wanted := text.Plural(w.GetWanted(), "worker") + " (autoscaling target)"
	if w.GetMoreWouldNotHelp() {
		wanted += "; more would not help"
	} else if by := w.GetCappedBy(); by > v1.QueueExplanation_CAUSE_NONE {
		wanted += "; capped: " + strings.ReplaceAll(queueCauseName(by), "_", " ")
	}
	t.Field("Workers", present)
	t.Field("Needed", needed)
	t.Field("Wanted", wanted)
}

// printNextSteps adds the commands that the server suggests, each once.
func printNextSteps(a *cli.App, t *cli.Table, e *v1.QueueExplanation) {
	var all []*v1.WaitReason_Remedy
	for _, f := range e.GetFindings() {
		all = append(all, f.GetRemedies()...)
	}
	// Older servers send no findings, only these commands.
	all = append(all, &v1.WaitReason_Remedy{Command: e.GetNextStep()}, &v1.WaitReason_Remedy{Command: e.GetSilent().GetReleaseCommand()})
	label, shown := "Next", map[string]bool{"": true}
	for _, m := range all {
		if !shown[m.GetCommand()] {
			t.Field(label, a.AdoptCommand(m.GetCommand()))
			t.Field("", remedyText(m))
			label, shown[m.GetCommand()] = "Also", true
		}
	}
}

func printQueueExplanation(a *cli.App, queue string, resp *v1.ExplainQueueResponse, minutes []*v1.QueueMinute, now time.Time) error {
	e := resp.GetExplanation()
	fmt.Fprintf(a.Stdout, "%s.\n\n", cli.Printable(verdict(queue, e, now), cli.Unlimited))

	t := a.NewTable()
	ready := text.Count(e.GetReady())
	if e.GetReady() > 0 {
		ready += " (oldest " + cli.SpanText(e.GetBacklogAge()) + ")"
	}
	t.Field("Ready", ready)
	t.Field("Leased", text.Count(e.GetLeased()))
	if s := e.GetSilent(); s != nil {
		t.Field("Silent", silentText(s))
	}
	if e.GetHeld() > 0 {
		t.Field("Held", text.Count(e.GetHeld())+" (by keys, dependencies or steps)")
	}
	if e.GetDelayed() > 0 {
		t.Field("Delayed", text.Count(e.GetDelayed()))
	}
	if e.GetRetrying() > 0 {
		t.Field("Retrying", text.Count(e.GetRetrying()))
	}
	if e.GetDead() > 0 {
		t.Field("Dead", text.Count(e.GetDead()))
	}
	if e.GetOutgoing() > 0 {
		t.Field("Outgoing", cli.OutgoingText(e.GetOutgoing())+" (moving to other queues)")
	}
	rates := fmt.Sprintf("%s added, %s completed, %s failed", text.PerSecond(e.GetAddRate()), text.PerSecond(e.GetCompleteRate()), text.PerSecond(e.GetFailRate()))
	if e.GetReleaseRate() > 0 {
		rates += ", " + text.PerSecond(e.GetReleaseRate()) + " released"
	}
	t.Field("Rates", rates)
	switch {
	case resp.GetForecast() != nil:
		// The forecast is more accurate, since it accounts for keys and partitions that run empty.
	case e.GetDoneIn() != nil:
		t.Field("Done", "in "+cli.SpanText(e.GetDoneIn())+" at these rates")
	case e.GetBehind() && e.GetCause() != v1.QueueExplanation_CAUSE_BACKING_OFF:
		t.Field("Done", "never at these rates")
	}
	printWorkers(t, e.GetWorkers())
	printNextSteps(a, t, e)
	if err := t.Flush(); err != nil || len(minutes) == 0 {
		return err
	}
	// The newest minute lacks the last seconds, and its line must not contradict the numbers above it.
	newest := minutes[len(minutes)-1]
	newest.BacklogAge = &durationpb.Duration{Seconds: max(ageSeconds(newest), e.GetBacklogAge().GetSeconds())}
	newest.Ready = max(newest.GetReady(), e.GetReady())
	return printLastHour(a, minutes, now)
}

// trouble returns the word for a queue that needs attention even if it is not behind, or "".
func trouble(e *v1.QueueExplanation) string {
	switch e.GetCause() {
	case v1.QueueExplanation_CAUSE_FAILURES:
		return "failing"
	case v1.QueueExplanation_CAUSE_STALLED:
		return "stalled"
	case v1.QueueExplanation_CAUSE_BLOCKED:
		return "blocked"
	case v1.QueueExplanation_CAUSE_EXPIRED:
		return "losing tasks"
	case v1.QueueExplanation_CAUSE_BACKING_OFF:
		return "backing off"
	case v1.QueueExplanation_CAUSE_RETRYING:
		return "retrying"
	}
	for _, f := range e.GetFindings() {
		if f.GetCause() == string(finding.RecentFailures) {
			return "losing tasks"
		}
	}
	return ""
}

// printLastHour draws each value of a history, scaled to its own maximum.
func printLastHour(a *cli.App, minutes []*v1.QueueMinute, now time.Time) error {
	fmt.Fprintln(a.Stdout)
	t := a.NewTable("", fmt.Sprintf("%-57s%s", "an hour ago", "now"), "MAX")
	for _, line := range []struct {
		name  string
		value func(*v1.QueueMinute) int64
	}{
		{"Oldest", ageSeconds}, {"Ready", (*v1.QueueMinute).GetReady}, {"Added", perMinute(minutes, (*v1.QueueMinute).GetAdded)},
		{"Completed", perMinute(minutes, (*v1.QueueMinute).GetCompleted)}, {"Failed", perMinute(minutes, (*v1.QueueMinute).GetFailed)},
		{"Workers", func(m *v1.QueueMinute) int64 { return int64(m.GetWorkers()) }},
	} {
		var most int64
		for _, m := range minutes {
			most = max(most, line.value(m))
		}
		peak := text.Count(most)
		switch line.name {
		case "Oldest":
			peak = cli.SpanText(&durationpb.Duration{Seconds: most})
		case "Added", "Completed", "Failed":
			peak += "/min"
		}
		t.Row(line.name, sparkline(minutes, now, hourMinutes, func(m *v1.QueueMinute) float64 { return float64(line.value(m)) / float64(max(most, 1)) }), peak)
	}
	return t.Flush()
}

// perMinute scales a count up to a whole minute, so that the current minute does not look like a drop. A burst may be
// all that this minute gets, so the result is capped at the highest real count.
func perMinute(minutes []*v1.QueueMinute, n func(*v1.QueueMinute) int64) func(*v1.QueueMinute) int64 {
	var most int64
	for _, m := range minutes {
		most = max(most, n(m))
	}
	return func(m *v1.QueueMinute) int64 { return min(n(m)*60/max(m.GetRecorded().GetSeconds(), 1), most) }
}

func ageSeconds(m *v1.QueueMinute) int64 { return m.GetBacklogAge().GetSeconds() }

// sinceText says when a queue last kept up, in the local time.
func sinceText(e *v1.QueueExplanation, now time.Time) string {
	since, layout := e.GetSince().AsTime().In(now.Location()), "15:04"
	if now.Sub(since) > 12*time.Hour {
		layout = "Jan 2 15:04"
	}
	if e.GetSinceOrEarlier() {
		return since.Format(layout) + " or earlier"
	}
	return since.Format(layout)
}
