package named

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func gauge(metric, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("switchyard_matching_limit_"+metric, help, append([]string{"namespace", "limit"}, labels...), nil)
}

// Only the node that owns a limit reports it, and only while it is in use.
var (
	amountMetric  = gauge("amount", "What a rate of a limit allows in its period.", "rate", "period_seconds")
	usedMetric    = gauge("used", "How much of a rate's amount counts against the present window.", "rate", "period_seconds")
	runningMetric = gauge("running", "Tasks that run under a limit, with a batch as one.")
	waitingMetric = gauge("waiting", "1 while tasks wait for a limit although workers are free.")
	heldMetric    = gauge("held", "1 while a limit is held, as after a 429.")
	missingMetric = gauge("missing", "1 while a limit is asked for that does not exist.")
	stoppedMetric = gauge("stopped", "1 while a breaker lets only probes pass. That of a queue has the label queue instead of limit.", "queue")
)

type collector struct{ svc *Service }

func (collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{amountMetric, usedMetric, runningMetric, waitingMetric, heldMetric, missingMetric, stoppedMetric} {
		ch <- d
	}
}

func (c collector) Collect(ch chan<- prometheus.Metric) {
	for _, l := range c.svc.inMemory() {
		l.mu.Lock()
		status := c.svc.describe(l).GetStatus()
		missing := l.loaded && l.awaited && status == nil
		l.mu.Unlock()
		report := func(d *prometheus.Desc, value float64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, append([]string{l.namespace, l.limit}, labels...)...)
		}
		if missing {
			report(missingMetric, 1)
		}
		if status.GetBreaker() != v1.BreakerState_BREAKER_STATE_UNSPECIFIED {
			report(stoppedMetric, number(status.GetStoppedAt() != nil), l.queue)
		}
		if status == nil || l.queue != "" {
			continue
		}
		report(runningMetric, float64(status.GetRunning()))
		report(waitingMetric, number(status.GetWaiting()))
		report(heldMetric, number(status.GetHeldUntil() != nil))
		for _, use := range status.GetRates() {
			period := strconv.FormatFloat(use.GetRate().GetPer().AsDuration().Seconds(), 'f', -1, 64)
			report(amountMetric, use.GetRate().GetAmount(), use.GetRate().GetName(), period)
			report(usedMetric, use.GetUsed(), use.GetRate().GetName(), period)
		}
	}
}

func number(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
