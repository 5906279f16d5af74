//go:build linux

package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/shop"
	"github.com/switchyard-dev/switchyard/internal/test/shop/audit"
	"github.com/switchyard-dev/switchyard/internal/test/shop/monitor"
)

// shopMonitor is what a run has if its alerts are audited.
type shopMonitor struct {
	record     monitor.Record
	prometheus *monitor.Prometheus
	key        shop.APIKey // of Prometheus
	incidents  []audit.Incident
}

// monitored reports whether the alerts of a run are audited. That makes each lasting fault take minutes.
func (p shopPlan) monitored() bool {
	return p.release == "" && p.name != "cluster" && (p.has(calm.name) || slices.ContainsFunc(p.faults, func(f shopFault) bool { return f.lasting }))
}

// receiveWebhooks is called before the nodes start.
func (r *shopRun) receiveWebhooks() {
	r.monitor = &shopMonitor{record: monitor.Record{Say: r.say}}
	receiver := monitor.StartReceiver(&r.monitor.record)
	r.atExit(func() error {
		receiver.Close()
		return nil
	})
	for _, n := range r.nodes {
		n.setEnv(receiver.Settings()...)
	}
}

func (r *shopRun) startPrometheus() (err error) {
	m := r.monitor
	m.key = shop.APIKey{Name: "prometheus", Rights: "operate", File: filepath.Join(r.dir, "prometheus.key")}
	if err := m.key.Issue(r.operate); err != nil {
		return err
	}
	m.prometheus, err = monitor.StartPrometheus(r.ctx, &m.record, r.dir, r.clusterFile("ca.pem"), m.key.File)
	if err != nil {
		return err
	}
	r.atExit(func() error {
		m.prometheus.Close()
		return nil
	})
	return errors.Join(r.scrape(r.serving), r.awaitScrapes())
}

// scrape tells Prometheus which nodes should run.
func (r *shopRun) scrape(nodes []*node) error {
	if r.monitor == nil {
		return nil
	}
	targets := map[string]string{}
	for _, n := range nodes {
		targets[n.name] = n.at(clientPort)
	}
	return r.monitor.prometheus.Scrape(targets)
}

// awaitScrapes makes sure that a silent Prometheus is not a blind one.
func (r *shopRun) awaitScrapes() error {
	return await.Poll(r.ctx, audit.AlertLimit, time.Second, func() error {
		n, err := r.monitor.prometheus.Scraped(r.ctx)
		if err == nil && n != len(r.serving) {
			return fmt.Errorf("%d nodes answer Prometheus, of %d", n, len(r.serving))
		}
		return err
	})
}

// lastingFault describes a fault of one machine, and the alerts of which one must tell of it.
type lastingFault struct {
	name                string
	victim              *node
	webhook, prometheus []string
}

// endure lets a fault that has just begun last until both channels have told of it, ends it, and waits until they have told of that.
// The audit judges how long they took.
func (r *shopRun) endure(f lastingFault, end func() error) error {
	if r.monitor == nil {
		r.sleep(time.Until(r.end))
		return end()
	}
	incident := audit.Incident{
		Fault: f.name, Machine: f.victim.name, Period: audit.Period{From: time.Now()},
		Names: map[audit.Channel][]string{audit.Webhook: f.webhook, audit.Prometheus: f.prometheus},
	}
	r.awaitAlerts(incident.Announced)
	incident.To = time.Now()
	r.monitor.incidents = append(r.monitor.incidents, incident)
	if err := end(); err != nil {
		return err
	}
	r.awaitAlerts(incident.Closed)
	return nil
}

func (r *shopRun) awaitAlerts(enough func([]audit.Alert) bool) {
	for deadline := time.Now().Add(audit.AlertLimit); time.Now().Before(deadline) && r.ctx.Err() == nil; r.sleep(time.Second) {
		if alerts, _ := r.monitor.record.Alerts(); enough(alerts) { // auditAlerts reports the error.
			return
		}
	}
}

func (r *shopRun) auditAlerts(report *audit.Report) error {
	if r.monitor == nil {
		return nil
	}
	alerts, err := r.monitor.record.Alerts()
	report.CheckAlerts(r.monitor.incidents, alerts, r.plan.has(calm.name))
	return errors.Join(err, r.awaitScrapes(), r.save("alerts.json", alerts))
}

// calm is no fault: nothing may raise an alert.
var calm = shopFault{name: "calm", inject: func(r *shopRun) error {
	r.sleep(time.Until(r.end) / 3)
	err := r.rollingRestart()
	r.sleep(time.Until(r.end))
	return err
}}
