package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/forecast"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

type demandView struct {
	Present        int32   `json:"present"`
	Wanted         int32   `json:"wanted"`
	RatePerWorker  float64 `json:"rate_per_worker,omitempty"`
	ToKeepUp       *int32  `json:"to_keep_up,omitempty"`
	ToFinishInHour *int32  `json:"to_finish_in_hour,omitempty"`
	CappedBy       string  `json:"capped_by"`
}

type silentView struct {
	Tasks          int64     `json:"tasks"`
	WorkerCount    int32     `json:"worker_count"`
	Workers        []string  `json:"workers"`
	SilentFor      float64   `json:"silent_for_seconds"`
	Until          time.Time `json:"until"`
	ReleaseCommand string    `json:"release_command"`
}

type minuteView struct {
	Start      time.Time `json:"start"`
	Recorded   float64   `json:"recorded_seconds"`
	BacklogAge float64   `json:"backlog_age_seconds"`
	Ready      int64     `json:"ready"`
	Added      int64     `json:"added"`
	Completed  int64     `json:"completed"`
	Failed     int64     `json:"failed"`
	Workers    int32     `json:"workers"`
}

type queueExplanationView struct {
	Behind         bool        `json:"behind"`
	Cause          string      `json:"cause"`
	Summary        string      `json:"summary"`
	Since          *time.Time  `json:"since,omitempty"`
	SinceOrEarlier bool        `json:"since_or_earlier,omitempty"`
	BacklogAge     float64     `json:"backlog_age_seconds"`
	Ready          int64       `json:"ready"`
	Leased         int64       `json:"leased"`
	Held           int64       `json:"held"`
	Delayed        int64       `json:"delayed"`
	Retrying       int64       `json:"retrying"`
	Dead           int64       `json:"dead"`
	AddRate        float64     `json:"add_rate"`
	CompleteRate   float64     `json:"complete_rate"`
	FailRate       float64     `json:"fail_rate"`
	ReleaseRate    float64     `json:"release_rate,omitempty"`
	Outgoing       int64       `json:"outgoing,omitempty"`
	DoneIn         *float64    `json:"done_in_seconds,omitempty"`
	Workers        demandView  `json:"workers"`
	Silent         *silentView `json:"silent,omitempty"`
	NextStep       string      `json:"next_step,omitempty"`
}

// queueTrendView is a queue as "explain" and "top" show it. It has either an explanation or an error.
type queueTrendView struct {
	Queue string `json:"queue"`
	*queueExplanationView
	Error    string        `json:"error,omitempty"`
	Minutes  []minuteView  `json:"minutes"`
	Forecast *forecastView `json:"forecast,omitempty"`
}

func viewQueueTrend(queue string, e *v1.QueueExplanation, minutes []*v1.QueueMinute) queueTrendView {
	v := queueTrendView{Queue: queue, Minutes: make([]minuteView, len(minutes))}
	for i, m := range minutes {
		v.Minutes[i] = minuteView{
			m.GetStart().AsTime(), m.GetRecorded().AsDuration().Seconds(), m.GetBacklogAge().AsDuration().Seconds(),
			m.GetReady(), m.GetAdded(), m.GetCompleted(), m.GetFailed(), m.GetWorkers(),
		}
	}
	if w := e.GetWorkers(); w != nil {
		v.queueExplanationView = &queueExplanationView{
			Behind: e.GetBehind(), Cause: queueCauseName(e.GetCause()), Summary: e.GetSummary(), Since: viewTime(e.GetSince()), SinceOrEarlier: e.GetSinceOrEarlier(),
			BacklogAge: e.GetBacklogAge().AsDuration().Seconds(), Ready: e.GetReady(), Leased: e.GetLeased(),
			Held: e.GetHeld(), Delayed: e.GetDelayed(), Retrying: e.GetRetrying(), Dead: e.GetDead(), NextStep: e.GetNextStep(),
			AddRate: e.GetAddRate(), CompleteRate: e.GetCompleteRate(), FailRate: e.GetFailRate(), DoneIn: viewSeconds(e.GetDoneIn()),
			ReleaseRate: e.GetReleaseRate(), Outgoing: e.GetOutgoing(),
			Workers: demandView{w.GetPresent(), w.GetWanted(), w.GetRatePerWorker(), w.ToKeepUp, w.ToFinishInHour, queueCauseName(w.GetCappedBy())},
		}
		if s := e.GetSilent(); s != nil {
			v.Silent = &silentView{s.GetTasks(), s.GetWorkerCount(), s.GetWorkers(), s.GetSilentFor().AsDuration().Seconds(), s.GetUntil().AsTime(), s.GetReleaseCommand()}
		}
	}
	return v
}

func queueCauseName(c v1.QueueExplanation_Cause) string {
	return strings.ToLower(strings.TrimPrefix(c.String(), "CAUSE_"))
}

// addLateAfter adds the flag that says when a queue is behind.
func addLateAfter(c *cobra.Command, d *time.Duration) {
	c.Flags().DurationVar(d, "late-after", time.Minute, "a queue is behind when its oldest ready task has waited longer than this")
}

// explainQueue shows why a queue is behind.
func (a *app) explainQueue(ctx context.Context, conn *conn, req *v1.ExplainQueueRequest) error {
	resp, err := conn.queues.ExplainQueue(ctx, req)
	if err != nil {
		return err
	}
	// The explanation is worth having even while the node with the history is being replaced.
	wait, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	history, err := conn.queues.GetQueueHistory(wait, &v1.GetQueueHistoryRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue()})
	if err != nil {
		_, text := a.explain(err)
		fmt.Fprintf(a.stderr, "cannot read the last hour: %s\n", text)
	}
	if a.json() {
		v := viewQueueTrend(req.GetQueue(), resp.GetExplanation(), history.GetMinutes())
		v.Forecast = viewForecast(resp.GetForecast())
		return a.printJSON(v)
	}
	origins := a.letterOrigins(ctx, conn, req.GetQueue(), resp.GetExplanation())
	err = a.printQueueExplanation(req.GetQueue(), resp, history.GetMinutes(), origins, time.Now())
	if err == nil && resp.GetForecast() != nil {
		err = a.printForecast(resp.GetForecast(), req.GetWhatIf())
	}
	return err
}

// silentText says who holds the tasks of silent workers, and until when.
func silentText(s *v1.SilentLeases) string {
	names := make([]string, len(s.GetWorkers()))
	for i, name := range s.GetWorkers() {
		names[i] = cmp.Or(printable(name, 80), "one without a name")
	}
	if more := int(s.GetWorkerCount()) - len(names); more > 0 {
		names = append(names, count(more)+" more")
	}
	return fmt.Sprintf("%s held until %s, without a sign of life for %s from %s",
		plural(s.GetTasks(), "task"), viewTimeText(viewTime(s.GetUntil())), spanText(s.GetSilentFor()), strings.Join(names, ", "))
}

// letterOrigins returns the queues in which the dead letters of a queue without workers have died. One that is not known is "".
func (a *app) letterOrigins(ctx context.Context, conn *conn, queue string, e *v1.QueueExplanation) []string {
	if e.GetReady() == 0 || e.GetWorkers().GetPresent() > 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, hintTime)
	defer cancel()
	origins := originsOf(a.lettersOf(ctx, conn, selection{queue: queue, filter: &v1.TaskFilter{}}))
	if len(origins) == 0 && e.GetCause() == v1.QueueExplanation_CAUSE_DEAD_LETTERS {
		return []string{""}
	}
	return origins[:min(len(origins), hintQueues)]
}

func (a *app) printQueueExplanation(queue string, resp *v1.ExplainQueueResponse, minutes []*v1.QueueMinute, origins []string, now time.Time) error {
	e := resp.GetExplanation()
	verdict := queue + " is not behind"
	if e.GetBehind() {
		verdict = queue + " has been behind since " + sinceText(e, now)
	} else if word := trouble(e); word != "" {
		verdict = queue + " is " + word
	} else if e.GetCause() == v1.QueueExplanation_CAUSE_HELD {
		verdict = queue + " has tasks that wait"
	}
	fmt.Fprintf(a.stdout, "%s: %s.\n\n", printable(verdict, unlimited), printable(e.GetSummary(), unlimited))

	t, w := a.newTable(), e.GetWorkers()
	ready := count(e.GetReady())
	if e.GetReady() > 0 {
		ready += ", the oldest for " + spanText(e.GetBacklogAge())
	}
	t.field("Ready", ready)
	t.field("Leased", count(e.GetLeased()))
	if s := e.GetSilent(); s != nil {
		t.field("Silent", silentText(s))
	}
	if e.GetHeld() > 0 {
		t.field("Held", count(e.GetHeld())+", by their keys or by other tasks")
	}
	if e.GetDelayed() > 0 {
		t.field("Delayed", count(e.GetDelayed()))
	}
	if e.GetRetrying() > 0 {
		t.field("Retrying", count(e.GetRetrying()))
	}
	if e.GetDead() > 0 {
		t.field("Dead", count(e.GetDead()))
	}
	if e.GetOutgoing() > 0 {
		t.field("On their way", outgoingText(e.GetOutgoing())+" to other queues")
	}
	rates := fmt.Sprintf("%s added, %s completed, %s failed", perSecond(e.GetAddRate()), perSecond(e.GetCompleteRate()), perSecond(e.GetFailRate()))
	if e.GetReleaseRate() > 0 {
		rates += ", " + perSecond(e.GetReleaseRate()) + " put back"
	}
	t.field("Rates", rates)
	switch {
	case resp.GetForecast() != nil:
		// Its table has the better answer: it also knows how the rates will change as keys and partitions run empty.
	case e.GetDoneIn() != nil:
		t.field("Done", "in "+spanText(e.GetDoneIn())+" at these rates")
	case e.GetBehind():
		t.field("Done", "never at these rates")
	}
	needed := fmt.Sprintf("%s to keep up, %s to be done in an hour", count(w.GetToKeepUp()), count(w.GetToFinishInHour()))
	if lag.ForeseesExpiry(e.GetSummary()) {
		needed += " and before tasks expire"
	}
	// In an outage there is no present pace, but the server may still know the need from before it.
	if w.GetRatePerWorker() > 0 {
		t.field("Workers", fmt.Sprintf("%s; a busy one completes %s", count(w.GetPresent()), perSecond(w.GetRatePerWorker())))
		t.field("Needed", needed)
	} else if w.ToKeepUp != nil {
		t.field("Workers", count(w.GetPresent()))
		t.field("Needed", needed+", at the pace from before the outage")
	} else if e.GetCause() == v1.QueueExplanation_CAUSE_DEAD_LETTERS {
		t.field("Workers", "none has taken a task from it in the last hour")
	} else {
		t.field("Workers", count(w.GetPresent()))
		if e.GetCompleteRate() > 0 {
			t.field("Needed", "not known yet: the pace of a busy worker has not been measured")
		} else {
			t.field("Needed", "not known until workers complete tasks")
		}
	}
	// More workers may well help in a stall or while only some attempts fail; the number just does not ask for them.
	wanted := count(w.GetWanted()) + " for an autoscaler"
	switch capped := w.GetCappedBy(); {
	case e.GetCause() == v1.QueueExplanation_CAUSE_DEAD_LETTERS:
		wanted += ", if the letters are meant to be consumed"
	case capped == v1.QueueExplanation_CAUSE_STALLED:
		wanted += "; no more until a task is completed"
	case capped == v1.QueueExplanation_CAUSE_FAILURES && !lag.Futile(e.GetCompleteRate(), e.GetFailRate()+e.GetReleaseRate()):
		wanted += "; not raised while attempts fail"
	case capped != v1.QueueExplanation_CAUSE_NONE:
		wanted += "; more workers would not help"
	}
	t.field("Wanted", wanted)
	t.field("Next", printable(a.adoptCommand(e.GetNextStep()), unlimited))
	release := e.GetSilent().GetReleaseCommand()
	if release != "" && release != e.GetNextStep() {
		t.field("Take back", printable(a.adoptCommand(release), unlimited))
	}
	switch cause := e.GetCause(); {
	case release != "" && release == e.GetNextStep():
		t.field("Caution", "a silent worker that is alive may still be running its tasks")
	case forecast.RaisesLimit(e.GetNextStep()):
		t.field("Caution", "the limit "+forecast.LimitCaution)
	case cause == v1.QueueExplanation_CAUSE_STALLED && e.GetReleaseRate() == 0:
		t.field("Then", "if the workers are heard from and tasks can take this long, wait; else replace dead workers, or set work --task-timeout")
		if release == "" && e.GetLeased() > 0 {
			t.field("If they died", printable(a.command("task update", queue, "--release", "--silent-for", lag.SuspectAfter.String()), unlimited))
			t.row("", "it selects nothing until they have been silent for that long, so you may have to wait")
			t.field("Caution", "a worker that is alive may still be running the tasks that this takes back")
		}
	case len(origins) > 0 && cause != v1.QueueExplanation_CAUSE_DEAD_LETTERS:
		t.field("Caution", "it holds dead letters, which a worker would consume")
	}
	if e.GetRetrying() > 0 && e.GetFailRate() == 0 {
		t.field("Retry now", printable(a.command("task update", queue, "--state", "retrying", "--run-now"), unlimited))
		t.row("", "if the cause is mended; no attempt has failed lately")
	}
	// The origin is in a header, so it is empty for a caller without the right "payloads".
	for _, origin := range origins {
		origin = cmp.Or(origin, "QUEUE")
		t.field("Send back", printable(a.command("task update", queue, "--state", "dead", "--header", api.HeaderOriginQueue+"="+origin, "--move-to", origin), unlimited))
	}
	if err := t.flush(); err != nil || len(minutes) == 0 {
		return err
	}
	// The newest minute lacks the last seconds, and its line must not contradict the numbers above it.
	newest := minutes[len(minutes)-1]
	newest.BacklogAge = &durationpb.Duration{Seconds: max(ageSeconds(newest), e.GetBacklogAge().GetSeconds())}
	newest.Ready = max(newest.GetReady(), e.GetReady())
	return a.printLastHour(minutes, now)
}

// outgoingText writes a number of tasks that are on their way. The server stops counting them at some point.
func outgoingText(n int64) string {
	if n >= api.CountedOutgoing {
		return "at least " + count(n)
	}
	return count(n)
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
	}
	return ""
}

// printLastHour draws each value of a history, scaled to its own maximum.
func (a *app) printLastHour(minutes []*v1.QueueMinute, now time.Time) error {
	fmt.Fprintln(a.stdout)
	t := a.newTable("", fmt.Sprintf("%-57s%s", "an hour ago", "now"), "MOST")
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
		text := count(most)
		switch line.name {
		case "Oldest":
			text = spanText(&durationpb.Duration{Seconds: most})
		case "Added", "Completed", "Failed":
			text += "/min"
		}
		t.row(line.name, sparkline(minutes, now, hourMinutes, func(m *v1.QueueMinute) float64 { return float64(line.value(m)) / float64(max(most, 1)) }), text)
	}
	return t.flush()
}

// perMinute scales a count up to a whole minute, so that the one that is not over does not look like a drop. But a burst
// may be all that it gets, so no minute is shown with more than the most that one has really had.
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

// spanText writes a duration with its two largest units.
func spanText(d *durationpb.Duration) string {
	switch s := d.GetSeconds(); {
	case s < 60:
		return fmt.Sprintf("%ds", s)
	case s < 3600:
		return fmt.Sprintf("%dm%02ds", s/60, s%60)
	case s < 48*3600:
		return fmt.Sprintf("%dh%02dm", s/3600, s/60%60)
	default:
		return fmt.Sprintf("%dd%02dh", s/86400, s/3600%24)
	}
}
