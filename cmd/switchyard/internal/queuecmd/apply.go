package queuecmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/queuefile"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/textfile"
)

func newQueueApplyCommand(a *cli.App) *cobra.Command {
	var diff bool
	c := &cobra.Command{
		Use:   "apply FILE",
		Short: "Make queues and their schedules match a file",
		Long: `Create and update the limits, queues and schedules in a YAML file, or on standard
input (-). Its keys are the flags of "limit set", "queue create" and
"schedule put":

  limits:
    provider:
      rate: {requests: 1200/m, tokens: 600k/m}
  queues:
    reports:
      limit: provider
      max-attempts: 5
      schedules:
        nightly:
          cron: "30 2 * * *"
          payload: {report: sales}

A setting that is not in the file returns to its default. A schedule that is not
in the file is deleted if this command has created it. Queues that are not in the
file are left alone, and so are their schedules, and other limits. Nothing is
paused or resumed.

The server checks the whole file first, so one with an error changes nothing. If
a change fails after others were made, the command lists both and exits with code
6. It is safe to repeat.`,
		Example: `  switchyard queue apply queues.yaml --diff
  switchyard queue apply queues.yaml
  envsubst < queues.yaml | switchyard queue apply -`,
		Args: cli.ExactArgs("FILE"),
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return []string{"yaml", "yml", "json"}, cobra.ShellCompDirectiveFilterFileExt
		},
		RunE: func(c *cobra.Command, args []string) error {
			p := &application{a: a, diff: diff}
			if err := p.read(args[0]); err != nil {
				return err
			}
			if err := a.Require(c.Context(), feature.QueueFiles, "queue apply"); err != nil {
				return err
			}
			if err := p.requireLimits(c.Context()); err != nil {
				return err
			}
			return a.WithConn(func(conn *cli.Conn) error {
				p.conn = conn
				return p.run(c.Context())
			})
		},
	}
	c.Flags().BoolVar(&diff, "diff", false, "check the file and show what would change, but change nothing")
	return c
}

// application is one run of "queue apply".
type application struct {
	a    *cli.App
	conn *cli.Conn
	diff bool
	name string // of the file
	file *queuefile.File
	// stored has the schedules as they were before.
	stored map[scheduleName]*v1.Schedule
	view   appliedView
}

type scheduleName struct{ queue, name string }

// read reads the file, and follows the namespace that it names.
func (p *application) read(path string) (err error) {
	var text string
	if path == "-" {
		p.name = "standard input"
		text, err = textfile.ReadAll(p.a.Stdin, p.name)
	} else {
		p.name = path
		text, err = textfile.Read(path)
	}
	if err != nil {
		return &cli.ExitError{Code: cli.ExitUsage, Err: err}
	}
	p.file, err = queuefile.Parse(text)
	if err != nil {
		return cli.Usagef("%s: %v", p.name, err)
	}
	namespace := p.file.Namespace
	if namespace == "" {
		return nil
	}
	if p.a.NamesNamespace() && namespace != p.a.Namespace {
		return cli.Usagef("%s: line %d: the file is for namespace %q, but the command for %q; change one, or remove that line",
			p.name, p.file.NamespaceLine, namespace, p.a.Namespace)
	}
	p.a.Namespace = namespace
	return nil
}

func (p *application) run(ctx context.Context) error {
	p.view = appliedView{Namespace: p.a.Namespace, Diff: p.diff, Changes: []*changeView{}, Warnings: []warningView{}}
	plan, err := p.plan(ctx)
	if err != nil {
		return p.locate(err)
	}
	steps, err := p.limitSteps(ctx)
	if err != nil {
		return err
	}
	steps = append(steps, p.steps(plan)...)
	for _, w := range p.view.Warnings {
		w.print(p.a, p.name)
	}
	if !p.diff {
		err = p.execute(ctx, steps)
	}
	return p.report(err)
}

// plan has the server check the file, and say what is to be done.
func (p *application) plan(ctx context.Context) (*v1.PlanQueuesResponse, error) {
	if err := p.readSchedules(ctx); err != nil {
		return nil, err
	}
	req := &v1.PlanQueuesRequest{Namespace: p.a.Namespace, Queues: p.file.Queues, Preview: p.diff}
	info, err := p.a.ServerInfo(ctx)
	if err != nil {
		return nil, err
	}
	if size, most := proto.Size(req), int(info.Limits.RequestBytes); size > most {
		return nil, cli.Usagef("%s: its queues and payloads take %d bytes, but the server accepts at most %d at once; split it into several files", p.name, size, most)
	}
	ctx, cancel := context.WithTimeout(ctx, p.a.Timeout)
	defer cancel()
	return p.conn.Queues.PlanQueues(ctx, req)
}

// readSchedules reads the schedules that the file may replace, and encodes the payloads of the file to match.
func (p *application) readSchedules(ctx context.Context) error {
	p.stored = map[scheduleName]*v1.Schedule{}
	for _, d := range p.file.Queues {
		if len(d.Schedules) == 0 || d.Name == "" {
			continue
		}
		found, err := listSchedules(ctx, p.a, p.conn, d.Name)
		if reason.Of(err) == reason.InvalidNamespace {
			return err
		}
		if err != nil && reason.Of(err) != reason.QueueNotFound {
			return p.errorAt(p.file.Find(d.Name, "", ""), err)
		}
		for _, s := range found {
			p.stored[scheduleName{d.Name, s.GetName()}] = s
		}
		for _, s := range d.Schedules {
			warning, err := encodePayload(ctx, p.a, d.Name, s.Spec.Task, p.stored[scheduleName{d.Name, s.Name}])
			if err != nil {
				return p.errorAt(p.file.Find(d.Name, s.Name, "payload"), err)
			}
			if warning != "" {
				p.warn(d.Name, s.Name, "payload", warning)
			}
		}
	}
	return nil
}

// locate adds the line that an error of the server is about.
func (p *application) locate(err error) error {
	if _, located := errors.AsType[*cli.ExitError](err); located {
		return err
	}
	meta := reason.From(err).Meta()
	if queue, ok := meta["declared_queue"]; ok {
		return p.errorAt(p.file.Find(queue, meta["declared_schedule"], meta["field"]), err)
	}
	if meta["field"] == "namespace" {
		return p.errorAt(queuefile.Place{Line: p.file.NamespaceLine}, err)
	}
	return p.errorAt(queuefile.Place{}, err)
}

// errorAt returns an error that was found before anything was changed.
func (p *application) errorAt(at queuefile.Place, err error) error {
	code, text := p.a.Explain(err)
	return cli.Exitf(code, "%s: %s; nothing was changed", placeText(p.name, at), text)
}

func placeText(file string, at queuefile.Place) string {
	switch {
	case at.Line == 0:
		return file
	case at.Key == "":
		return fmt.Sprintf("%s: line %d", file, at.Line)
	}
	return fmt.Sprintf("%s: line %d (%s)", file, at.Line, at.Key)
}

func (p *application) warn(queue, schedule, field, text string) {
	line := p.file.Find(queue, schedule, field).Line
	p.view.Warnings = append(p.view.Warnings, warningView{Line: line, Queue: queue, Schedule: schedule, Text: text})
}
