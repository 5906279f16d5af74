package taskcmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

type streamView struct {
	Name    string `json:"name"`
	Entries int64  `json:"entries"`
}

func viewStream(s *v1.StreamSummary) streamView { return streamView{s.GetName(), s.GetEntries()} }

type streamEntryView struct {
	Number    int64      `json:"number"`
	Time      time.Time  `json:"time"`
	Attempt   int        `json:"attempt"`
	Step      string     `json:"step,omitempty"`
	Value     *valueView `json:"value"`
	Restarted bool       `json:"restarted,omitempty"`
	Dropped   int64      `json:"dropped,omitempty"`
}

func newTaskStreamCommand(a *cli.App) *cobra.Command {
	var key string
	var follow bool
	var tail, cursor int64
	c := &cobra.Command{
		Use:   "stream QUEUE ID NAME",
		Short: "Show or follow a task's stream",
		Long: `Print what a task's handler has written to a stream. You need the "payloads"
right, and --value-keys if it is encrypted. "task get" lists a task's streams.

Strings are printed as one text, and other values as one line of JSON each.
Standard error says where a retry has started again, and where entries are
missing. With -o json, each entry is one object.

--follow goes on until the task has ended or is dead, also through restarts of
the server.`,
		Example: `  switchyard task stream chats 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10 answer -f`,
		Args:    cli.ExactArgs("QUEUE", "ID", "NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case c.Flags().Changed("tail") && tail < 1:
				return cli.UsageOf(c, errors.New("--tail must be at least 1"))
			case cursor < 0:
				return cli.UsageOf(c, errors.New("--cursor must not be negative; use --tail for the last entries"))
			case tail > 0 && cursor > 0:
				return cli.UsageOf(c, errors.New("give --tail or --cursor, not both"))
			}
			args, err := resolveTask(a, c, args)
			if err != nil {
				return err
			}
			if err := a.Require(c.Context(), feature.Streams, "streams"); err != nil {
				return err
			}
			return printStream(c.Context(), a, switchyard.TaskRef{Queue: args[0], ID: args[1], Key: key}, args[2], cursor-tail, follow)
		},
	}
	c.Flags().BoolVarP(&follow, "follow", "f", false, "wait for further entries until the task has ended or is dead")
	c.Flags().Int64Var(&tail, "tail", 0, "begin with the last `N` entries (default: all)")
	c.Flags().Int64Var(&cursor, "cursor", 0, "begin after the entry with this `NUMBER`")
	cli.KeyFlag(c, &key)
	return c
}

func printStream(ctx context.Context, a *cli.App, task switchyard.TaskRef, name string, cursor int64, follow bool) error {
	client, err := a.Connect(ctx)
	if err != nil {
		return err
	}
	defer client.Close()
	read := client.ReadStream
	if follow {
		read = client.FollowStream
	}
	out := &streamPrinter{app: a}
	defer out.endLine()
	for again := true; again; {
		again = false
		for entry, err := range read(ctx, task, name, cursor) {
			if follow && outlast(ctx, a, err) {
				again = true
				break
			}
			if errors.Is(err, switchyard.ErrValueUnavailable) && !a.Encrypts() {
				return cli.Exitf(cli.ExitUsage, "stream %q is encrypted or encoded; give its keys with --value-keys", name)
			}
			if err != nil {
				return err
			}
			if err := out.print(entry); err != nil {
				return err
			}
			cursor = entry.Number
		}
	}
	if cursor <= 0 {
		fmt.Fprintf(a.Stderr, "The task has not written to a stream %q. Its streams are listed by: %s\n", name, a.Command("task get", task.Queue, task.ID))
	}
	return nil
}

// streamPrinter prints the entries of a stream.
type streamPrinter struct {
	app *cli.App
	// inLine says that the last output has not ended its line.
	inLine bool
}

func (p *streamPrinter) print(e switchyard.StreamEntry) error {
	a := p.app
	if a.JSON() {
		return cli.WriteJSONLine(a.Stdout, streamEntryView{e.Number, e.Time, e.Attempt, e.Step, viewValue(e.Value), e.Restarted, e.Dropped})
	}
	if e.Dropped > 0 {
		p.note(text.Counted(e.Dropped, "entry", "entries") + " dropped")
	}
	if e.Restarted && e.Step != "" {
		p.note("step " + strconv.Quote(e.Step) + " starts again")
	} else if e.Restarted {
		p.note("the handler starts again")
	}
	shown := e.Text()
	if e.Value.Format == switchyard.FormatJSON && !strings.HasPrefix(e.Value.String(), `"`) {
		p.endLine()
		shown = e.Value.String() + "\n"
	}
	if shown != "" {
		p.inLine = !strings.HasSuffix(shown, "\n")
	}
	return a.PrintPayload([]byte(shown))
}

func (p *streamPrinter) note(what string) {
	p.endLine()
	fmt.Fprintf(p.app.Stderr, "-- %s --\n", what)
}

func (p *streamPrinter) endLine() {
	if p.inLine {
		fmt.Fprintln(p.app.Stdout)
	}
	p.inLine = false
}
