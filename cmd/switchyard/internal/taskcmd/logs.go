package taskcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// logLineView is a line of a log. One with Dropped stands for that many lines, up to Number.
type logLineView struct {
	Number      int64     `json:"number"`
	Time        time.Time `json:"time,omitzero"`
	Attempt     int       `json:"attempt,omitempty"`
	Level       string    `json:"level,omitempty"`
	Step        string    `json:"step,omitempty"`
	Text        string    `json:"text"`
	Dropped     int64     `json:"dropped,omitempty"`
	Run         int       `json:"run,omitempty"`
	StepAttempt int       `json:"step_attempt,omitempty"`
}

func newTaskLogsCommand(a *cli.App) *cobra.Command {
	var key string
	var follow bool
	var tail int64
	c := &cobra.Command{
		Use:   "logs QUEUE ID",
		Short: "Show or follow a task's log",
		Long: `Print what a task's handler has logged. Its worker must keep logs, as with
"work --task-logs", and you need the "payloads" right.

A log keeps about its last 1 MiB, and says how many lines were dropped. It stays
for 10 minutes after the task has ended, or for --keep-completed.

--follow goes on until the task has ended or is dead, also through restarts of
the server. With -o json, each line is one object.`,
		Example: `  switchyard task logs media 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10
  switchyard task logs media 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10 -f --tail 20`,
		Args: cli.ExactArgs("QUEUE", "ID"),
		RunE: func(c *cobra.Command, args []string) error {
			args, err := resolveTask(a, c, args)
			if err != nil {
				return err
			}
			if c.Flags().Changed("tail") && tail < 1 {
				return cli.UsageOf(c, errors.New("--tail must be at least 1"))
			}
			return printLog(c.Context(), a, switchyard.TaskRef{Queue: args[0], ID: args[1], Key: key}, -tail, follow)
		},
	}
	c.Flags().BoolVarP(&follow, "follow", "f", false, "wait for further lines until the task has ended or is dead")
	c.Flags().Int64Var(&tail, "tail", 0, "begin with the last `N` lines (default: all)")
	cli.KeyFlag(c, &key)
	return c
}

func printLog(ctx context.Context, a *cli.App, task switchyard.TaskRef, cursor int64, follow bool) error {
	client, err := a.Connect(ctx)
	if err != nil {
		return err
	}
	defer client.Close()
	read := client.Log
	attempt := 1
	if follow {
		read = client.FollowLog
	}
	calls := stepCalls{}
	for again := true; again; {
		again = false
		for line, err := range read(ctx, task, cursor) {
			if follow && outlast(ctx, a, err) {
				again = true
				break
			}
			if err != nil {
				return err
			}
			if line.Dropped == 0 && line.Attempt != attempt && !a.JSON() {
				attempt = line.Attempt
				fmt.Fprintf(a.Stdout, "-- attempt %d --\n", attempt)
			}
			if calls.repeats(line) && !a.JSON() {
				fmt.Fprintf(a.Stdout, "-- step %q runs again --\n", line.Step)
			}
			if err := printLogLine(a, line); err != nil {
				return err
			}
			cursor = line.Number
		}
	}
	if cursor <= 0 {
		fmt.Fprintln(a.Stderr, `The task has no log. Workers keep one only if asked to, as with "work --task-logs". That of a dead letter stays in its first queue.`)
	}
	return nil
}

// outlast pauses and reports true if a reader should try again after an error. Its client has already tried for as long as one call may take.
func outlast(ctx context.Context, a *cli.App, err error) bool {
	passing := errclass.Transient(err) || errors.Is(err, context.DeadlineExceeded)
	if !passing || !pace.Sleep(ctx, time.Second) {
		return false
	}
	fmt.Fprintln(a.Stderr, "The server does not answer; still trying.")
	return true
}

// stepCalls has the run and the attempt of each step's last line.
type stepCalls map[string][2]int

// repeats reports whether a line is the first of another call of its step's function.
func (s stepCalls) repeats(l switchyard.LogLine) bool {
	if len(s) > api.MaxJournalEntries {
		clear(s) // The task has continued as new.
	}
	last, seen := s[l.Step]
	s[l.Step] = [2]int{l.Run, l.StepAttempt}
	return l.Step != "" && seen && last != s[l.Step]
}

func printLogLine(a *cli.App, l switchyard.LogLine) error {
	if a.JSON() {
		return cli.WriteJSONLine(a.Stdout, logLineView{l.Number, l.Time, l.Attempt, l.Level, l.Step, l.Text, l.Dropped, l.Run, l.StepAttempt})
	}
	if l.Dropped > 0 {
		_, err := fmt.Fprintf(a.Stdout, "-- %s dropped --\n", text.Plural(l.Dropped, "line"))
		return err
	}
	lead := fmt.Sprintf("%s %-5s ", cli.TimeText(&l.Time), l.Level)
	if l.Step != "" {
		lead += "[" + l.Step + "] "
	}
	// The further lines of a text are indented, so that none can pass for an entry of its own.
	for part := range strings.SplitSeq(strings.TrimRight(errorgroup.Uncoloured(l.Text), "\n"), "\n") {
		part = strings.ReplaceAll(strings.TrimSuffix(part, "\r"), "\t", "    ")
		if _, err := fmt.Fprintln(a.Stdout, cli.Printable(lead+part, cli.Unlimited)); err != nil {
			return err
		}
		lead = "    "
	}
	return nil
}
