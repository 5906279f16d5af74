package queuecmd

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

type limitView struct {
	Namespace    string              `json:"namespace"`
	Name         string              `json:"name"`
	Rates        []limitRateView     `json:"rates"`
	Concurrency  *int32              `json:"concurrency,omitempty"`
	Breaker      bool                `json:"breaker"`
	BreakerState string              `json:"breaker_state,omitempty"`
	StoppedAt    *time.Time          `json:"stopped_at,omitempty"`
	HeldUntil    *time.Time          `json:"held_until,omitempty"`
	Running      int32               `json:"running"`
	Waiting      bool                `json:"waiting"`
	Queues       []string            `json:"queues"`
	Users        []cli.LimitUserView `json:"users"`
	CreatedAt    *time.Time          `json:"created_at,omitempty"`
	UpdatedAt    *time.Time          `json:"updated_at,omitempty"`
}

type limitRateView struct {
	Name   string  `json:"name"`
	Amount float64 `json:"amount"`
	Per    float64 `json:"per_seconds"`
	Used   float64 `json:"used"`
}

type setLimitView struct {
	limitView
	Created  bool     `json:"created"`
	Changed  bool     `json:"changed"`
	Warnings []string `json:"warnings,omitempty"`
}

type resumedLimitView struct {
	limitView
	Resumed bool `json:"resumed"`
}

func viewLimit(l *v1.Limit) limitView {
	config := cmp.Or(l.GetConfig(), &v1.LimitConfig{})
	s := l.GetStatus()
	viewRate := func(r *v1.LimitRate) limitRateView {
		return limitRateView{Name: r.GetName(), Amount: r.GetAmount(), Per: r.GetPer().AsDuration().Seconds(), Used: usedOf(l, r)}
	}
	v := limitView{
		Namespace: l.GetNamespace(), Name: l.GetName(), Rates: cli.Map(config.Rates, viewRate), Concurrency: config.Concurrency, Breaker: config.Breaker,
		StoppedAt: cli.ViewTime(s.GetStoppedAt()), HeldUntil: cli.ViewTime(s.GetHeldUntil()), Running: s.GetRunning(), Waiting: s.GetWaiting(),
		Queues: append([]string{}, l.GetQueues()...), Users: cli.Map(s.GetUsers(), cli.ViewLimitUser),
		CreatedAt: cli.ViewTime(l.GetCreatedAt()), UpdatedAt: cli.ViewTime(l.GetUpdatedAt()),
	}
	if state := s.GetBreaker(); state != v1.BreakerState_BREAKER_STATE_UNSPECIFIED {
		v.BreakerState = strings.ToLower(strings.TrimPrefix(state.String(), "BREAKER_STATE_"))
	}
	return v
}

func usedOf(l *v1.Limit, r *v1.LimitRate) float64 {
	for _, use := range l.GetStatus().GetRates() {
		if use.GetRate().GetName() == r.GetName() && use.GetRate().GetPer().AsDuration() == r.GetPer().AsDuration() {
			return use.GetUsed()
		}
	}
	return 0
}

func rateText(r *v1.LimitRate) string { return r.GetName() + "=" + cli.QuotaText(r) }

func percentText(share float64) string { return fmt.Sprintf("%.0f%%", 100*share) }

func limitSettingsText(c *v1.LimitConfig) string {
	return strings.Join(slices.Concat(
		cli.Map(c.GetRates(), rateText),
		lineIf(c != nil && c.Concurrency != nil, "concurrency "+text.Count(c.GetConcurrency())),
		lineIf(c.GetBreaker(), "breaker"),
	), ", ")
}

// limitState names what keeps tasks back the most.
func limitState(l *v1.Limit) string {
	switch c, s := l.GetConfig(), l.GetStatus(); {
	case c != nil && c.Concurrency != nil && c.GetConcurrency() == 0:
		return "stopped by its concurrency of 0"
	case s.GetHeldUntil() != nil:
		return "held until " + cli.TimeText(cli.ViewTime(s.GetHeldUntil()))
	case s.GetBreaker() == v1.BreakerState_BREAKER_STATE_STOPPED:
		return "stopped by its breaker since " + cli.TimeText(cli.ViewTime(s.GetStoppedAt()))
	case s.GetBreaker() == v1.BreakerState_BREAKER_STATE_RECOVERING:
		return "recovering"
	case s.GetWaiting():
		return "pacing; tasks are waiting"
	}
	return "passing"
}

func runningText(v limitView) string {
	if v.Concurrency == nil {
		return text.Count(v.Running)
	}
	return text.Count(v.Running) + " of " + text.Count(*v.Concurrency)
}

// queuesText names the first queues. -o json has all.
func queuesText(queues []string, most int) string {
	if len(queues) <= most {
		return strings.Join(queues, ", ")
	}
	return fmt.Sprintf("%s and %s more", strings.Join(queues[:most], ", "), text.Count(len(queues)-most))
}

func printLimit(a *cli.App, l *v1.Limit) error {
	v := viewLimit(l)
	t := a.NewTable()
	t.Field("Limit", v.Name)
	t.Field("Namespace", v.Namespace)
	t.Field("State", limitState(l))
	for _, r := range l.GetConfig().GetRates() {
		used := usedOf(l, r)
		t.Field("Rate", fmt.Sprintf("%s, used %s (%s)", rateText(r), text.Count(int64(math.Round(used))), percentText(used/r.GetAmount())))
	}
	t.Field("Running", runningText(v))
	t.Field("Breaker", cmp.Or(v.BreakerState, "off"))
	t.Field("Queues", cmp.Or(queuesText(v.Queues, maxKeysShown), "none; add one with: "+a.Command("queue update", "QUEUE", "--limit", v.Name)))
	t.Field("Updated", cli.TimeText(v.UpdatedAt))
	if err := t.Flush(); err != nil || len(v.Users) == 0 {
		return err
	}
	fmt.Fprintln(a.Stdout, "\nUse in about the last minute:")
	t = a.NewTable("QUEUE", "FAIRNESS KEY", "SHARE", "TASKS", "WAITING")
	for _, u := range v.Users {
		waiting := "no"
		if u.Waiting {
			waiting = "yes"
		}
		t.Row(u.Queue, cli.OrDash(u.FairnessKey), percentText(u.Share), text.PerSecond(u.TasksPerSecond), waiting)
	}
	return t.Flush()
}

// queuesListed is how many of its queues a limit shows in a list.
const queuesListed = 3

func printLimits(a *cli.App, limits []*v1.Limit) error {
	if len(limits) == 0 {
		fmt.Fprintf(a.Stderr, "No limits in namespace %q. Create one with: %s\n", a.Namespace, a.Command("limit set NAME --rate requests=1200/m"))
		return nil
	}
	t := a.NewTable("NAME", "RATES (USED)", "RUNNING", "QUEUES", "STATE")
	for _, l := range limits {
		rates := cli.Map(l.GetConfig().GetRates(), func(r *v1.LimitRate) string {
			return fmt.Sprintf("%s (%s)", rateText(r), percentText(usedOf(l, r)/r.GetAmount()))
		})
		t.Row(l.GetName(), cmp.Or(strings.Join(rates, ", "), "-"), runningText(viewLimit(l)), cli.OrDash(queuesText(l.GetQueues(), queuesListed)), limitState(l))
	}
	return t.Flush()
}
