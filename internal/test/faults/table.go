//go:build linux

package main

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

func (res *result) String() string {
	if res.timedOut {
		return fmt.Sprintf("TIMED OUT  after %.0f s; the machine is too busy, or the cluster is stuck: run.log shows how far it got", res.took.Seconds())
	}
	verdict := "right"
	if !res.right() {
		verdict = "WRONG"
	}
	first := "never"
	if res.firstAdd > 0 {
		first = fmt.Sprintf("%.2f s", res.firstAdd.Seconds())
	}
	return fmt.Sprintf("%s  tasks %d, lost %d, back %d, second %d, crashes %d; first add %s, all serve %.2f s, all delivered %.2f s, longest gap %.1f s; took %.0f s%s",
		verdict, res.report.Acknowledged, res.count(lost...), res.count(back...), res.count(second...), res.crashes,
		first, res.serving.Seconds(), res.delivered.Seconds(), res.gap.Seconds(), res.took.Seconds(), strings.TrimSuffix("; "+res.figures, "; "))
}

// complaints is all that is wrong.
func (res *result) complaints() []string {
	what := slices.Clone(res.wrong)
	for _, v := range res.report.Violations {
		what = append(what, v.String())
	}
	return what
}

// explain tells what is wrong, in some lines.
func (res *result) explain() string {
	what := res.complaints()
	const most = 8
	var b strings.Builder
	for _, w := range what[:min(len(what), most)] {
		fmt.Fprintf(&b, "    %.300s\n", strings.ReplaceAll(w, "\n", " "))
	}
	if len(what) > most {
		fmt.Fprintf(&b, "    … and %d more\n", len(what)-most)
	}
	return b.String()
}

// table puts the figures of all runs into Markdown.
func table(results []*result) string {
	var b strings.Builder
	b.WriteString("| scenario | runs | tasks | lost | returned | leased twice | crashes | failed runs | until the first add, median (longest) | until the last task |\n")
	b.WriteString("|---|---|---|---|---|---|---|---|---|---|\n")
	row := func(name string, of []*result) {
		tasks, lostTasks, backTasks, secondTasks, crashes, wrong := 0, 0, 0, 0, 0, 0
		var first, last []time.Duration
		for _, res := range of {
			tasks += res.report.Acknowledged
			lostTasks += res.count(lost...)
			backTasks += res.count(back...)
			secondTasks += res.count(second...)
			crashes += res.crashes
			if !res.right() {
				wrong++
			}
			if !res.timedOut && res.firstAdd > 0 {
				first, last = append(first, res.firstAdd), append(last, res.delivered)
			}
		}
		fmt.Fprintf(&b, "| %s | %d | %d | %d | %d | %d | %d | %d | %s | %s |\n", name, len(of), tasks, lostTasks, backTasks, secondTasks, crashes, wrong, median(first), median(last))
	}
	for _, s := range scenarios {
		of := slices.DeleteFunc(slices.Clone(results), func(res *result) bool { return res.scenario != s.name })
		if len(of) > 0 {
			row("`"+s.name+"`: "+s.what, of)
		}
	}
	row("all", results)
	return b.String()
}

// median writes the median and the longest.
func median(of []time.Duration) string {
	if len(of) == 0 {
		return "none"
	}
	slices.Sort(of)
	return fmt.Sprintf("%.2f s (%.2f s)", of[len(of)/2].Seconds(), of[len(of)-1].Seconds())
}
