//go:build linux

package main

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/matching/routing/placement"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestRun_pastItsLimitFailsAndReportsOnlyWhatIsProven(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	gone, twice := history.Violation{Kind: history.Lost, Task: "gone"}, history.Violation{Kind: history.ChildTwice, Task: "twice"}
	waiting := history.CheckRuns([]history.RunEvent{{Op: history.RunAdded}, {Op: history.SignalSent}, {Op: history.ChildStarted}})
	for name, c := range map[string]struct {
		faults        []string
		before, after []history.Violation
		want          []string
	}{
		"unfinished work": {after: waiting},
		"broken rules": {
			faults: []string{"two masters"}, before: []history.Violation{gone}, after: []history.Violation{twice},
			want: []string{"two masters", gone.String(), twice.String()},
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, reachLimit := context.WithCancel(t.Context())
			defer reachLimit()
			s, _, _ := find("dev")
			s.do = func(r *run) {
				for _, text := range c.faults {
					r.fault("%s", text)
				}
				r.violated(c.before)
				reachLimit()
				r.violated(c.after)
			}
			o := options{engine: onRaft, placement: placement.ByMaster, soon: waitLimit}
			res := o.perform(ctx, s, "", 1, harness.Program(t), t.ArtifactDir(), io.Discard)
			if res.right() || !strings.HasPrefix(res.String(), "TIMED OUT") {
				t.Errorf("the verdict is %v", res)
			}
			if got := res.complaints(); !slices.Equal(got, c.want) {
				t.Errorf("complaints %q, want %q", got, c.want)
			}
			if got := table([]*result{res}); !strings.HasSuffix(got, "| 1 | none | none |\n") {
				t.Errorf("want one failed run without times:\n%s", got)
			}
		})
	}
}
