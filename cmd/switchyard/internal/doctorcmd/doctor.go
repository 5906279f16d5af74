package doctorcmd

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/redact"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

type reportView struct {
	Level       doctor.Level     `json:"level"`
	Findings    []doctor.Finding `json:"findings"`
	SupportFile string           `json:"support_file,omitempty"`
}

func NewDoctorCommand(a *cli.App) *cobra.Command {
	var supportFile string
	var wait time.Duration
	var strict bool
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Check a node or a cluster, and say what to fix",
		Long: `Check every node of a cluster, or a single server: readiness, the store's alerts,
disk sync time, free space, clocks, file and memory limits, security,
certificates, API keys, the load of each replica set, versions and the age of
the last backup. It changes nothing, and needs the operate right.

The exit code is 1 if there are errors, 4 if the credentials are refused, and 5
if no node answers. Warnings change it only with --strict.

A support file has the findings and each node's settings and metrics. It has no
payloads, headers or secrets, but does name hosts, queues and kinds of tasks.`,
		Example: `  switchyard doctor
  switchyard doctor --wait 2m
  switchyard doctor --support-file support.tar.gz`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			if err := checkNew(supportFile); err != nil {
				return err
			}
			var e *examination
			var v reportView
			pause, end := pace.Doubling(100*time.Millisecond, 2*time.Second), time.Now().Add(wait)
			for {
				e = examine(c.Context(), a)
				v = judge(e.facts)
				// Any other failure, even refused credentials, may pass once a new cluster has started.
				if v.passes(strict) || e.code == cli.ExitUsage || !time.Now().Before(end) {
					break
				}
				if pause.First() {
					fmt.Fprintf(a.Stderr, "Waiting up to %s for the checks to pass…\n", text.Duration(wait))
				}
				if !pause.Sleep(c.Context()) {
					return c.Context().Err()
				}
			}
			var unwritten error
			if supportFile != "" {
				if unwritten = writeSupportFile(c.Context(), a, supportFile, e, v); unwritten == nil {
					v.SupportFile = supportFile
				}
			}
			if err := cmp.Or(printReport(a, v), unwritten); err != nil || v.passes(strict) {
				return err
			}
			return &cli.ExitError{Code: cmp.Or(e.code, cli.ExitFailed)}
		},
	}
	f := c.Flags()
	f.StringVar(&supportFile, "support-file", "", "also write a new tar.gz `FILE` to attach to a bug report")
	f.DurationVar(&wait, "wait", 0, "repeat the checks for this long until they pass, as after a start")
	f.BoolVar(&strict, "strict", false, "fail on warnings too, except those about elections, load and credentials")
	return c
}

func judge(f doctor.Facts) reportView {
	findings := doctor.Judge(f)
	for i := range findings {
		findings[i].Fact = redact.String(findings[i].Fact)
	}
	return reportView{Level: doctor.Worst(findings), Findings: findings}
}

// advisoryChecks are newer than --strict. Their warnings must not fail a script that passed with an earlier release.
var advisoryChecks = []string{"elections", "load", "credentials"}

func (v reportView) passes(strict bool) bool {
	return !slices.ContainsFunc(v.Findings, func(f doctor.Finding) bool {
		return f.Level == doctor.Error || (strict && f.Level == doctor.Warning && !slices.Contains(advisoryChecks, f.Check))
	})
}

func printReport(a *cli.App, v reportView) error {
	if a.JSON() {
		return a.PrintJSON(v)
	}
	_, err := io.WriteString(a.Stdout, v.text())
	return err
}

func (v reportView) text() string {
	var b strings.Builder
	row := func(level doctor.Level, check, sentence string) {
		fmt.Fprintf(&b, "%-7s  %-12s  %s\n", level, check, cli.Printable(sentence, cli.Unlimited))
	}
	count := map[doctor.Level]int{}
	for _, f := range v.Findings {
		count[f.Level]++
		row(f.Level, f.Check, strings.TrimPrefix(f.Node+": "+f.Fact, ": "))
		if f.Advice != "" {
			row("", "", "→ "+f.Advice)
		}
	}
	fmt.Fprintf(&b, "\n%s, %s.\n", text.Plural(count[doctor.Error], "error"), text.Plural(count[doctor.Warning], "warning"))
	if v.SupportFile != "" {
		fmt.Fprintf(&b, "Wrote %s. It names hosts and queues, but has no payloads or secrets.\n", cli.Printable(v.SupportFile, cli.Unlimited))
	}
	return b.String()
}
