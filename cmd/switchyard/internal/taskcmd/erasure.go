package taskcmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

func NewErasureCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "erasure",
		Short: "List, follow and stop erasures",
		Long: `An erasure removes tasks from a namespace and from the disks. "task erase" starts
one, and the server runs it in the background. Each namespace keeps its last 1,000
erasures and dry runs, with a digest in place of the filter.`,
		Example: `  switchyard erasure list
  switchyard erasure get ticket-93 --wait`,
	}
	return cli.AsGroup(c, newErasureListCommand(a), newErasureGetCommand(a), newErasureStopCommand(a))
}

func newErasureListCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List erasures",
		Long:    "List the erasures and dry runs of the namespace, newest first.",
		Example: "  switchyard erasure list",
		Args:    cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return withErasures(c.Context(), a, func(s erasures) error { return listErasures(c.Context(), s) })
		},
	}
}

func listErasures(ctx context.Context, s erasures) error {
	var all []*v1.Erasure
	req := &v1.ListErasuresRequest{Namespace: s.a.Namespace, PageSize: cli.PageSize}
	for more := true; more; more = req.PageToken != "" {
		err := s.call(ctx, func(ctx context.Context) error {
			resp, err := s.queues.ListErasures(ctx, req)
			if err == nil {
				all = append(all, resp.GetErasures()...)
				req.PageToken = resp.GetNextPageToken()
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	views := cli.Map(all, viewErasure)
	if s.a.JSON() {
		return s.a.PrintJSON(views)
	}
	if len(views) == 0 {
		fmt.Fprintln(s.a.Stderr, "No erasures found.")
		return nil
	}
	t := s.a.NewTable("ID", "STATE", "ERASED", "CANCELLED", "OBJECTS", "STARTED", "BY")
	for _, v := range views {
		t.Row(v.ID, v.stateText(), text.Count(v.Erased), text.Count(v.Cancelled), text.Count(v.Objects), cli.TimeText(v.StartedAt), cmp.Or(cli.Printable(v.StartedBy, 40), "-"))
	}
	return t.Flush()
}

func newErasureGetCommand(a *cli.App) *cobra.Command {
	var wait, objects bool
	var how erasureWait
	c := &cobra.Command{
		Use:   "get ID",
		Short: "Show an erasure",
		Long: `Show an erasure with its progress, its gaps and the members that have yet to
clean their files. With --wait, the exit code is that of "task erase".
Interrupting this command does not stop the erasure.

The server cannot delete offloaded objects. --objects prints only their names, one
on each line, once the erasure is no longer running.`,
		Example: `  switchyard erasure get ticket-93 --wait
  switchyard erasure get ticket-93 --objects > objects.txt`,
		Args: cli.ExactArgs("ID"),
		RunE: func(c *cobra.Command, args []string) error {
			a.WarnUnused(c, !wait, "without --wait", "progress", "until")
			return withErasures(c.Context(), a, func(s erasures) error {
				e, err := s.get(c.Context(), args[0])
				if err == nil && wait {
					e, err = s.follow(c.Context(), e, how)
				}
				if err != nil {
					return err
				}
				if objects {
					err = printErasedObjects(c.Context(), s, e)
				} else {
					err = printErasure(a, e)
				}
				if err != nil || !wait {
					return err
				}
				return erasureOutcome(e)
			})
		},
	}
	c.Flags().BoolVar(&wait, "wait", false, "wait for the erasure to finish")
	c.Flags().BoolVar(&objects, "objects", false, "print only the names of the offloaded objects that the tasks named")
	how.add(c)
	return c
}

func printErasedObjects(ctx context.Context, s erasures, e *v1.Erasure) error {
	// Until then the server lists none, which would look as if there were none.
	if !counted(e) {
		return cli.Exitf(cli.ExitRefused, "erasure %s is still running, so its objects are not known yet; add --wait", e.GetId())
	}
	if e.GetDryRun() {
		fmt.Fprintln(s.a.Stderr, "warning: this is a dry run, so the tasks still use these objects")
	}
	array := &cli.ArrayWriter{Out: s.a.Stdout}
	req := &v1.GetErasureRequest{Namespace: s.a.Namespace, Id: e.GetId(), IncludeObjects: true}
	for more := true; more; more = req.PageToken != "" {
		resp, err := s.read(ctx, req)
		if err != nil {
			return err
		}
		for _, name := range resp.GetObjects() {
			if s.a.JSON() {
				err = array.Add(name)
			} else {
				// A producer has chosen the name, and a line feed in it must not make two of it.
				_, err = fmt.Fprintln(s.a.Stdout, cli.Printable(name, cli.Unlimited))
			}
			if err != nil {
				return err
			}
		}
		req.PageToken = resp.GetNextPageToken()
	}
	if s.a.JSON() {
		return array.Close()
	}
	return nil
}

func newErasureStopCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "stop ID",
		Short: "Stop an erasure",
		Long: `Stop an erasure and wait for it to end. It selects no more tasks, but still erases
the children, failure handlers and dead letters of those that it has erased, and
waits up to a minute for their workers. They may all remain in files. A stopped
erasure cannot be resumed; start a new one.`,
		Example: "  switchyard erasure stop ticket-93",
		Args:    cli.ExactArgs("ID"),
		RunE: func(c *cobra.Command, args []string) error {
			return withErasures(c.Context(), a, func(s erasures) error {
				e, err := s.stop(c.Context(), args[0])
				if err == nil {
					e, err = s.follow(c.Context(), e, erasureWait{})
				}
				if err != nil {
					return err
				}
				return printErasure(a, e)
			})
		},
	}
}
