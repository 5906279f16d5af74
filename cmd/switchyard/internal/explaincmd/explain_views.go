package explaincmd

import (
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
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
	Findings       []factView  `json:"findings,omitempty"`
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
			Behind: e.GetBehind(), Cause: queueCauseName(e.GetCause()), Summary: e.GetSummary(), Since: cli.ViewTime(e.GetSince()), SinceOrEarlier: e.GetSinceOrEarlier(),
			BacklogAge: e.GetBacklogAge().AsDuration().Seconds(), Ready: e.GetReady(), Leased: e.GetLeased(),
			Held: e.GetHeld(), Delayed: e.GetDelayed(), Retrying: e.GetRetrying(), Dead: e.GetDead(), NextStep: e.GetNextStep(),
			AddRate: e.GetAddRate(), CompleteRate: e.GetCompleteRate(), FailRate: e.GetFailRate(), DoneIn: cli.ViewSeconds(e.GetDoneIn()),
			ReleaseRate: e.GetReleaseRate(), Outgoing: e.GetOutgoing(), Findings: viewFacts(e.GetFindings()),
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

type estimateView struct {
	Wait         *float64 `json:"wait_seconds,omitempty"`
	AtLeast      bool     `json:"at_least,omitempty"`
	NeverBecause string   `json:"never_because,omitempty"`
}

type remedyView struct {
	Text    string        `json:"text"`
	Command string        `json:"command,omitempty"`
	Start   *estimateView `json:"start,omitempty"`
	Action  string        `json:"action,omitempty"`
	Caution string        `json:"caution,omitempty"`
}

type factView struct {
	Cause    string       `json:"cause"`
	Text     string       `json:"text"`
	Keys     int64        `json:"keys,omitempty"`
	Remedies []remedyView `json:"remedies,omitempty"`

	Limit      string              `json:"limit,omitempty"`
	LimitUsers []cli.LimitUserView `json:"limit_users,omitempty"`
}

func viewRemedies(all []*v1.WaitReason_Remedy) (views []remedyView) {
	for _, m := range all {
		views = append(views, remedyView{m.GetText(), m.GetCommand(), viewEstimate(m.GetStart()), m.GetAction(), m.GetCaution()})
	}
	return views
}

func viewFacts(all []*v1.Finding) (views []factView) {
	for _, f := range all {
		views = append(views, factView{
			Cause: f.GetCause(), Text: f.GetText(), Keys: f.GetKeys(), Remedies: viewRemedies(f.GetRemedies()),
			Limit: f.GetLimit(), LimitUsers: cli.Map(f.GetLimitUsers(), cli.ViewLimitUser),
		})
	}
	return views
}

type waitReasonView struct {
	Cause    string       `json:"cause"`
	Text     string       `json:"text"`
	TaskID   string       `json:"task_id,omitempty"`
	Findings []factView   `json:"findings,omitempty"`
	Remedies []remedyView `json:"remedies,omitempty"`
}

type basisView struct {
	Workers  int32    `json:"workers"`
	Capacity int64    `json:"capacity"`
	RunTime  *float64 `json:"run_time_seconds,omitempty"`
	AddRate  float64  `json:"add_rate"`
}

type taskExplanationView struct {
	ID             string           `json:"id"`
	State          string           `json:"state"`
	Start          *estimateView    `json:"start,omitempty"`
	WhatIfStart    *estimateView    `json:"what_if_start,omitempty"`
	TasksAhead     int64            `json:"tasks_ahead"`
	AheadEstimated bool             `json:"tasks_ahead_estimated,omitempty"`
	Reasons        []waitReasonView `json:"reasons"`
	Basis          *basisView       `json:"basis,omitempty"`
}

type outcomeView struct {
	Workers   int32         `json:"workers"`
	CaughtUp  *estimateView `json:"caught_up"`
	LimitedBy string        `json:"limited_by,omitempty"`
}

type forecastView struct {
	Present outcomeView `json:"present"`
	Changed outcomeView `json:"changed"`
	Basis   *basisView  `json:"basis"`
}

func viewForecast(f *v1.QueueForecast) *forecastView {
	if f == nil {
		return nil
	}
	outcome := func(o *v1.QueueForecast_Outcome) outcomeView {
		return outcomeView{o.GetWorkers(), viewEstimate(o.GetCaughtUp()), waitCauseName(o.GetLimitedBy())}
	}
	return &forecastView{outcome(f.GetPresent()), outcome(f.GetChanged()), viewBasis(f.GetBasis())}
}

func viewEstimate(e *v1.Estimate) *estimateView {
	if e == nil {
		return nil
	}
	return &estimateView{cli.ViewSeconds(e.GetWait()), e.GetAtLeast(), waitCauseName(e.GetNeverBecause())}
}

func viewBasis(b *v1.ForecastBasis) *basisView {
	if b == nil {
		return nil
	}
	return &basisView{b.GetWorkers(), b.GetCapacity(), cli.ViewSeconds(b.GetRunTime()), b.GetAddRate()}
}

func viewTaskExplanation(id string, e *v1.ExplainTaskResponse) taskExplanationView {
	v := taskExplanationView{
		ID: id, State: cli.StateName(e.GetState()), Start: viewEstimate(e.GetStart()), WhatIfStart: viewEstimate(e.GetWhatIfStart()),
		TasksAhead: e.GetTasksAhead(), AheadEstimated: e.GetTasksAheadEstimated(), Reasons: []waitReasonView{}, Basis: viewBasis(e.GetBasis()),
	}
	for _, r := range e.GetReasons() {
		v.Reasons = append(v.Reasons, waitReasonView{waitCauseName(r.GetCause()), r.GetText(), r.GetTaskId(), viewFacts(r.GetFindings()), viewRemedies(r.GetRemedies())})
	}
	return v
}
