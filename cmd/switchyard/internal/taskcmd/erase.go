package taskcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

type eraseFlags struct {
	filter              FilterFlags
	wait                erasureWait
	dryRun, noWait, yes bool
	historyOnly         bool
	id                  string
}

func newTaskEraseCommand(a *cli.App) *cobra.Command {
	var f eraseFlags
	c := &cobra.Command{
		Use:   "erase [QUEUE] [ID...]",
		Short: "Erase tasks in every state, also from the disks",
		Long: `Erase all content of the tasks that a filter or IDs select, and of their
children, failure handlers and dead letters. Unfinished tasks are cancelled.
Without QUEUE, it selects in all queues of the namespace. It cannot be undone,
and needs the right "manage" on all queues.

--history-only removes only ended tasks, as if their retention were over. It
cancels nothing and leaves their relatives. An age then counts from their end.

The command shows what it would erase, and asks; scripts need --yes. It then waits
until no file of any member has the tasks, which takes as long as one is down.
Ctrl-C leaves the erasure running; see "switchyard erasure".

The result lists the gaps: what it could not reach or read. The exit code is 6 if
it was stopped, or for any gap but "outside", "not_kept", "orphaned", "gathered",
"quoted" and "operation".`,
		Example: `  switchyard task erase --fairness-key acme --dry-run
  switchyard task erase --header customer=4711 --id ticket-93 --yes
  switchyard task erase mail --history-only --older-than 1d --until cleaning
  switchyard task erase mail 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10`,
		RunE: func(c *cobra.Command, args []string) error {
			req, err := f.request(a, c, args)
			if err != nil {
				return cli.UsageOf(c, err)
			}
			if !f.yes && !f.dryRun && !cli.IsTerminal(a.Stdin) {
				return a.Confirm(false, "")
			}
			a.WarnUnused(c, f.noWait, "with --no-wait", "progress", "until")
			return withErasures(c.Context(), a, func(s erasures) error { return f.erase(c.Context(), s, req) })
		},
	}
	f.filter.AddForErasure(c)
	f.wait.add(c)
	c.Flags().BoolVar(&f.dryRun, "dry-run", false, "only count the tasks that would be erased, and list the gaps")
	c.Flags().BoolVar(&f.historyOnly, "history-only", false, "remove only what the history keeps of ended tasks, and change no other task")
	c.Flags().StringVar(&f.id, "id", "", "`NAME` of the erasure, which makes the command safe to repeat; it stays on record, so it should not name a person")
	c.Flags().BoolVar(&f.noWait, "no-wait", false, "return as soon as the erasure has started")
	c.Flags().BoolVarP(&f.yes, "yes", "y", false, "do not show a preview or ask for confirmation")
	return c
}

// request returns what the command line selects. An empty word usually comes from a shell variable that is not set, and must not select more.
func (f *eraseFlags) request(a *cli.App, c *cobra.Command, args []string) (*v1.EraseTasksRequest, error) {
	filter, err := f.filter.Filter(a.Now)
	if err != nil {
		return nil, err
	}
	for _, name := range []string{"id", "namespace"} {
		if flag := c.Flag(name); flag.Changed && flag.Value.String() == "" {
			return nil, fmt.Errorf("--%s must not be empty", name)
		}
	}
	if c.Flag("older-than").Changed && f.filter.olderThan == 0 {
		return nil, errors.New("--older-than 0 would select every task")
	}
	if slices.Contains(args, "") {
		return nil, errors.New("QUEUE and ID must not be empty")
	}
	for name, value := range filter.GetHeaders() {
		if value == "" {
			return nil, fmt.Errorf("--header %q would select every task that has it; give NAME=VALUE", name)
		}
	}
	req := &v1.EraseTasksRequest{Namespace: a.Namespace, ErasureId: cmp.Or(f.id, switchyard.NewID()), Filter: filter, Ids: args, DryRun: f.dryRun, HistoryOnly: f.historyOnly}
	if len(args) > 0 && uuid.Validate(args[0]) != nil {
		takeQueue(req)
	}
	if len(req.Ids) == 0 && proto.Size(filter) == 0 {
		return nil, errors.New("no tasks selected: specify IDs, or a filter such as --fairness-key KEY")
	}
	return req, nil
}

// takeQueue makes the first argument the queue of a request.
func takeQueue(req *v1.EraseTasksRequest) {
	req.Queues = req.Ids[:1]
	req.Ids = req.Ids[1:]
}

// findQueue settles a first argument that looks like an ID. A queue can have such a name too.
func (s erasures) findQueue(ctx context.Context, req *v1.EraseTasksRequest) error {
	if len(req.Queues) > 0 || len(req.Ids) == 0 {
		return nil
	}
	err := s.call(ctx, func(ctx context.Context) error {
		_, err := s.queues.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: req.Namespace, Queue: req.Ids[0]})
		return err
	})
	if err == nil {
		takeQueue(req)
		return nil
	}
	if slices.Contains([]codes.Code{codes.NotFound, codes.PermissionDenied, codes.InvalidArgument}, reason.From(err).Code()) {
		return nil
	}
	return err
}

func (f *eraseFlags) erase(ctx context.Context, s erasures, req *v1.EraseTasksRequest) error {
	if err := s.findQueue(ctx, req); err != nil {
		return err
	}
	if !f.yes && !f.dryRun {
		if err := f.confirm(ctx, s, req); err != nil {
			return err
		}
	}
	e, err := s.start(ctx, req)
	if err != nil {
		return err
	}
	if f.noWait {
		return s.a.Done(viewErasure(e), "%s", e.GetId())
	}
	if e, err = s.follow(ctx, e, f.wait); err != nil {
		return err
	}
	if s.a.JSON() {
		return cmp.Or(s.a.PrintJSON(viewErasure(e)), erasureOutcome(e))
	}
	fmt.Fprint(s.a.Stdout, erasureSummary(e), erasureAdvice(s.a, e))
	return erasureOutcome(e)
}

// confirm shows a dry run of a request, and asks.
func (f *eraseFlags) confirm(ctx context.Context, s erasures, req *v1.EraseTasksRequest) error {
	preview := proto.CloneOf(req)
	preview.ErasureId = switchyard.NewID()
	preview.DryRun = true
	e, err := s.start(ctx, preview)
	if err != nil {
		return err
	}
	if e, err = s.follow(ctx, e, f.wait); err != nil {
		return err
	}
	if err := erasureIncomplete(e); err != nil {
		return err
	}
	fmt.Fprint(s.a.Stderr, erasureSummary(e), gapsText(e))
	where := "all queues"
	if len(req.Queues) > 0 {
		where = fmt.Sprintf("queue %q", req.Queues[0])
	}
	return s.a.Confirm(false, fmt.Sprintf("Erase these tasks from %s in namespace %q? This cannot be undone.", where, req.Namespace))
}
