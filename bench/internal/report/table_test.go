package report

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

type figures = map[scenario.Figure]float64

func measured(row, sys string, f figures) Measurement {
	return Measurement{Row: row, System: sys, Result: scenario.Result{Figures: f}}
}

func rate(row, sys string, v float64) Measurement {
	return measured(row, sys, figures{scenario.Rate: v})
}

func expect(t *testing.T, f *File, lines ...string) {
	t.Helper()
	var b strings.Builder
	f.Tables(&b)
	f.cluster(&b)
	f.summary(&b, "all.md")
	for _, want := range lines {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, &b)
		}
	}
}

func TestTables_showMedians(t *testing.T) {
	expect(t, &File{Measurements: []Measurement{
		rate("add-64", "switchyard", 10_000), rate("add-64", "switchyard", 70_000), rate("add-64", "switchyard", 60_000),
	}}, "| 64 connections | 60,000/s |")
}

func TestTables_sayWhereAPeerIsAhead(t *testing.T) {
	expect(t, &File{Measurements: []Measurement{
		rate("add-8", "switchyard", 20_000), rate("add-8", "floor", 90_000), rate("add-8", "asynq", 10_000), rate("add-8", "nats", 30_000),
		rate("add-64", "switchyard", 50_000), rate("add-64", "asynq", 40_000),
		measured("add-1", "switchyard", figures{scenario.P50: 100, scenario.P99: 500}),
		measured("add-1", "asynq", figures{scenario.P50: 110, scenario.P99: 600}),
		measured("add-1", "nats", figures{scenario.P50: 120, scenario.P99: 400}),
	}},
		"| 8 connections | 20,000/s | 90,000/s | 10,000/s | **30,000/s** |",
		"| 8 connections | 20,000/s | **nats 30,000/s** |",
		"| 64 connections | 50,000/s | asynq 40,000/s |",
		"| 100/500 µs | **nats 120/400 µs** |",
	)
}

func TestTables_compareOnPostgreSQLWithRiverAndWithTheUsualRate(t *testing.T) {
	expect(t, &File{Measurements: []Measurement{
		rate("add-64", system.Postgres, 12_000), rate("add-64", system.River, 3000),
		measured("pinned", system.Postgres, figures{
			scenario.Size: 600, scenario.Rate.In(scenario.Usual): 4000, scenario.Rate.In(scenario.Pinned): 2000,
			scenario.Rate.In(scenario.After): 3600, scenario.TablesMB.In(scenario.After): 300, scenario.LiveMB.In(scenario.After): 200,
		}),
	}},
		"| add-64 | 4.00× |",
		"| 2,000/s | 0.50× |",
		"| 60 s after its end | 3,600/s | 0.90× | 300 MB | 200 MB | 1.50× |",
	)
}

func TestTables_doNotHideAFailedRound(t *testing.T) {
	expect(t, &File{Measurements: []Measurement{
		rate("add-64", "switchyard", 90_000), rate("add-64", "asynq", 10_000),
		{Row: "add-64", System: "switchyard", Result: scenario.Result{Error: "lost work"}},
	}}, "| failed | 10,000/s |", "failed: lost work")
}

func TestAdd_replacesOnlyTheSameCellOfAnEarlierRun(t *testing.T) {
	f := &File{Measurements: []Measurement{rate("add-8", "switchyard", 1), rate("add-8", "asynq", 2), rate("batch", "switchyard", 3)}}
	since := time.Unix(100, 0)
	for _, v := range []float64{10, 20} {
		m := rate("add-8", "switchyard", v)
		m.At = since
		f.Add(m, since)
	}
	expect(t, f, "| 8 connections | 15/s | 2/s |", "| batches of 1,000 | 3/s | – |")
}

const (
	staleSummary = "<!-- results begin -->\nstale\n<!-- results end -->\n"
	stalePage    = "before\n<!-- cluster begin -->\nstale\n<!-- cluster end -->\n" + staleSummary + "after\n"
)

func TestPublish_showsThreeNodesAndKeepsTheSummaryOfAnotherRun(t *testing.T) {
	f := &File{ClusterOnly: true, Measurements: []Measurement{
		rate("add-64", system.Replicas, 15_000), rate("add-64", system.NATS3, 5000), measured("idle", system.Replicas, figures{scenario.IdleCPU: 7}),
	}}
	page := filepath.Join(t.TempDir(), "doc.md")
	if err := os.WriteFile(page, []byte(stalePage), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := f.Publish(page, page+".all"); err != nil {
		t.Fatal(err)
	}
	got, _ := os.ReadFile(page)
	for _, want := range []string{"| 64 adders | 15,000/s | 5,000/s | – | – |\n", "| 7.0 % |", staleSummary} {
		if !strings.Contains(string(got), want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
}

func TestPublish_writesAShortSummaryBetweenTheMarks(t *testing.T) {
	f := &File{}
	for _, row := range scenario.Rows() {
		for _, s := range system.All() {
			// The wordiest case: no two latencies have the same unit.
			all := figures{scenario.Size: 5e6, scenario.Rate: 1000, scenario.P50: 500, scenario.P99: 5000, scenario.ServerCPU: 1, scenario.ClientCPU: 1}
			for _, figure := range row.Figures {
				all[figure]++
			}
			if row.Fits(s) {
				f.Measurements = append(f.Measurements, measured(row.Name, s.Name, all))
			}
		}
	}
	dir := t.TempDir()
	read := func(name string) string {
		b, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	page, tables := filepath.Join(dir, "doc.md"), filepath.Join(dir, "all.md")
	if err := os.WriteFile(page, []byte(stalePage), 0o644); err != nil {
		t.Fatal(err)
	}
	for range 2 { // writing again changes nothing more
		if err := f.Publish(page, tables); err != nil {
			t.Fatal(err)
		}
	}
	s := read("doc.md")
	if strings.Contains(s, "stale") || strings.Contains(s, "target") || !strings.HasPrefix(s, "before\n") || !strings.HasSuffix(s, "\nafter\n") || strings.Count(s, "(all.md)") != 2 {
		t.Errorf("wrote\n%s", s)
	}
	if n := len(strings.Fields(s)); n > 950 {
		t.Errorf("the summary has %d words:\n%s", n, s)
	}
	var plot struct {
		Curves []struct {
			Name string `xml:"text"`
		} `xml:"g"`
	}
	if err := xml.Unmarshal([]byte(read(plotFile)), &plot); err != nil {
		t.Fatal(err)
	}
	if len(plot.Curves) != len(looks) {
		t.Errorf("the plot has the curves %v", plot.Curves)
	}
	if err := f.Publish(tables, page); err == nil {
		t.Error("a page without marks was accepted")
	}
}
