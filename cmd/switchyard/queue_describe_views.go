package main

import (
	"fmt"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/text"
)

type settingsChangeView struct {
	ChangedAt *time.Time  `json:"changed_at"`
	ChangedBy string      `json:"changed_by,omitempty"`
	Paths     []string    `json:"paths"`
	Previous  *configView `json:"previous,omitempty"`
}

type fairnessCountsView struct {
	Top          []fairnessCountView `json:"top"`
	Counted      int64               `json:"counted"`
	StoppedEarly bool                `json:"stopped_early"`
}

type fairnessCountView struct {
	Key   string `json:"key"`
	Ready int64  `json:"ready"`
}

func viewSettingsChange(c *v1.SettingsChange) *settingsChangeView {
	if c == nil {
		return nil
	}
	v := &settingsChangeView{ChangedAt: viewTime(c.GetChangedAt()), ChangedBy: c.GetChangedBy(), Paths: c.GetPaths()}
	if c.GetPrevious() != nil {
		previous := viewQueue(&v1.Queue{Config: c.GetPrevious()}).Config
		v.Previous = &previous
	}
	return v
}

func viewFairnessCounts(c *v1.FairnessKeyCounts) *fairnessCountsView {
	if c == nil {
		return nil
	}
	v := &fairnessCountsView{Top: []fairnessCountView{}, Counted: c.GetCounted(), StoppedEarly: c.GetStoppedEarly()}
	for _, n := range c.GetTop() {
		v.Top = append(v.Top, fairnessCountView{n.GetKey(), n.GetReady()})
	}
	return v
}

// changeFields says who has paused a queue, and who has last changed its settings.
func changeFields(t *table, d *v1.DescribeQueueResponse) {
	by := func(name string) string {
		if name == "" {
			return ""
		}
		return " by " + printable(name, 80)
	}
	if q := d.GetQueue(); q.GetPausedAt() != nil {
		t.field("Paused", viewTimeText(viewTime(q.GetPausedAt()))+by(q.GetPausedBy()))
	}
	if c := d.GetLastChange(); c != nil {
		t.field("Changed", viewTimeText(viewTime(c.GetChangedAt()))+by(c.GetChangedBy())+": "+printable(strings.Join(c.GetPaths(), ", "), 200))
	}
}

// printFairnessCounts prints the fairness keys with the most ready tasks, if they were counted.
func (a *app) printFairnessCounts(c *v1.FairnessKeyCounts) error {
	if len(c.GetTop()) == 0 {
		return nil
	}
	fmt.Fprintln(a.stdout)
	t, atLeast := a.newTable("FAIRNESS KEY", "READY"), ""
	if c.GetStoppedEarly() {
		atLeast = "at least "
	}
	for _, n := range c.GetTop() {
		key := printable(n.GetKey(), 80)
		if key == "" {
			key = "(none)"
		}
		t.row(key, atLeast+text.Count(n.GetReady()))
	}
	return t.flush()
}
