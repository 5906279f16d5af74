package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/text"
)

func newOperationCommand(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "operation",
		Short: "List, follow and stop bulk operations",
		Long: `An operation changes many tasks in one queue. "task update" starts one, and the
server runs it in the background. Each queue keeps its last 100 operations.`,
		Example: `  switchyard operation list
  switchyard operation stop mail redrive-timeouts`,
	}
	asGroup(c)
	c.AddCommand(newOperationListCommand(a), newOperationGetCommand(a), newOperationStopCommand(a))
	return c
}

func newOperationListCommand(a *app) *cobra.Command {
	var running bool
	c := &cobra.Command{
		Use:     "list [QUEUE]",
		Aliases: []string{"ls"},
		Short:   "List operations",
		Long:    "List the operations of one queue or the whole namespace, newest first.",
		Example: `  switchyard operation list mail
  switchyard operation list --running`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) > 1 {
				return exactArgs("QUEUE")(c, args)
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error {
			req := &v1.ListOperationsRequest{Namespace: a.namespace, Queue: strings.Join(args, ""), RunningOnly: running}
			return a.withConn(func(conn *conn) error { return a.listOperations(c.Context(), conn, req) })
		},
	}
	c.Flags().BoolVar(&running, "running", false, "show only running operations")
	return c
}

func (a *app) listOperations(ctx context.Context, conn *conn, req *v1.ListOperationsRequest) error {
	array, t, shown := &arrayWriter{out: a.stdout}, a.newTable(), 0
	for more := true; more; more = req.PageToken != "" {
		call, cancel := context.WithTimeout(ctx, a.timeout)
		resp, err := conn.queues.ListOperations(call, req)
		if cancel(); err != nil {
			return err
		}
		for _, op := range resp.GetOperations() {
			v := viewOperation(op)
			if a.json() {
				if err := array.add(v); err != nil {
					return err
				}
				continue
			}
			if shown++; shown == 1 {
				t.row("QUEUE", "ID", "ACTION", "STATE", "CHANGED", "SKIPPED", "STARTED", "BY")
			}
			t.row(v.Queue, v.ID, actionText(v), v.State, text.Count(v.Changed), text.Count(v.Skipped), viewTimeText(v.StartedAt), cmp.Or(printable(v.StartedBy, 40), "-"))
		}
		req.PageToken = resp.GetNextPageToken()
	}
	if a.json() {
		return array.close()
	}
	if shown == 0 {
		fmt.Fprintln(a.stderr, "No operations found.")
	}
	return t.flush()
}

func newOperationGetCommand(a *app) *cobra.Command {
	var wait, progress bool
	c := &cobra.Command{
		Use:   "get QUEUE ID",
		Short: "Show an operation",
		Long: `Show an operation and its progress. With --wait, the exit code reflects its
result. Interrupting this command does not stop the operation.`,
		Example: "  switchyard operation get mail redrive-timeouts --wait",
		Args:    exactArgs("QUEUE", "ID"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.withConn(func(conn *conn) error {
				op, err := a.askOperation(c.Context(), conn, &v1.Operation{Queue: args[0], Id: args[1]}, false)
				if err == nil && wait {
					op, err = a.followOperation(c.Context(), conn, op, following{progress: progress}, context.Background())
				}
				if err != nil {
					return err
				}
				if err := a.printOperation(op); err != nil || !wait {
					return err
				}
				return unfinished(op)
			})
		},
	}
	c.Flags().BoolVar(&wait, "wait", false, "wait for the operation to finish")
	c.Flags().BoolVar(&progress, "progress", false, "with --wait, show progress even when standard error is not a terminal")
	return c
}

func newOperationStopCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "stop QUEUE ID",
		Short: "Stop an operation",
		Long: `Stop an operation and wait for it to end. Changes are not rolled back. A stopped
operation cannot be resumed; start a new one for the remaining tasks.`,
		Example: "  switchyard operation stop mail redrive-timeouts",
		Args:    exactArgs("QUEUE", "ID"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.withConn(func(conn *conn) error {
				op, err := a.askOperation(c.Context(), conn, &v1.Operation{Queue: args[0], Id: args[1]}, true)
				if err == nil {
					op, err = a.followOperation(c.Context(), conn, op, following{}, context.Background())
				}
				if err != nil {
					return err
				}
				return a.printOperation(op)
			})
		},
	}
}

// operationView is an operation as -o json prints it.
type operationView struct {
	ID        string          `json:"id"`
	Namespace string          `json:"namespace"`
	Queue     string          `json:"queue"`
	Action    string          `json:"action"`
	RunAt     *time.Time      `json:"run_at,omitempty"`
	Priority  int32           `json:"priority,omitempty"`
	ToQueue   string          `json:"to_queue,omitempty"`
	Filter    json.RawMessage `json:"filter,omitempty"`
	IDCount   int32           `json:"id_count,omitempty"`
	DryRun    bool            `json:"dry_run"`
	RateLimit float64         `json:"rate_limit,omitempty"`
	State     string          `json:"state"`
	Total     int64           `json:"total"`
	Examined  int64           `json:"examined"`
	Changed   int64           `json:"changed"`
	Skipped   int64           `json:"skipped"`
	Skips     []skipView      `json:"skips,omitempty"`
	StartedAt *time.Time      `json:"started_at"`
	StartedBy string          `json:"started_by,omitempty"`
	EndedAt   *time.Time      `json:"ended_at,omitempty"`
	Problem   string          `json:"problem,omitempty"`
}

type skipView struct {
	Reason      string `json:"reason"`
	Count       int64  `json:"count"`
	Description string `json:"description"`
	Remedy      string `json:"remedy,omitempty"`
}

// skippedText returns the number of skipped tasks, with the server's reasons.
func skippedText(op *v1.Operation) string {
	var reasons []string
	for _, s := range op.GetSkips() {
		reasons = append(reasons, printable(s.GetDescription(), unlimited)+": "+text.Count(s.GetCount()))
	}
	if len(reasons) == 0 {
		return text.Count(op.GetSkipped())
	}
	return text.Count(op.GetSkipped()) + " (" + strings.Join(reasons, "; ") + ")"
}

func viewOperation(op *v1.Operation) operationView {
	req := op.GetRequest()
	v := operationView{
		ID: op.GetId(), Namespace: op.GetNamespace(), Queue: op.GetQueue(), Action: switchyard.Action(req.GetAction()).String(),
		RunAt: viewTime(req.GetRunAt()), Priority: req.GetPriority(), ToQueue: req.GetToQueue(), IDCount: op.GetIdCount(),
		DryRun: req.GetDryRun(), RateLimit: req.GetRateLimit(), State: switchyard.OperationState(op.GetState()).String(),
		Total: op.GetTotal(), Examined: op.GetExamined(), Changed: op.GetChanged(), Skipped: op.GetSkipped(),
		StartedAt: viewTime(op.GetStartedAt()), StartedBy: op.GetStartedBy(), EndedAt: viewTime(op.GetEndedAt()), Problem: op.GetProblem(),
	}
	if at := op.GetStartedAt().AsTime().Add(req.GetDelay().AsDuration()); req.GetDelay() != nil && (v.RunAt == nil || at.After(*v.RunAt)) {
		v.RunAt = &at
	}
	for _, s := range op.GetSkips() {
		v.Skips = append(v.Skips, skipView{strings.ToLower(strings.TrimPrefix(s.GetReason().String(), "REASON_")), s.GetCount(), s.GetDescription(), s.GetRemedy()})
	}
	if proto.Size(req.GetFilter()) > 0 {
		v.Filter = json.RawMessage(filterText(req.GetFilter()))
	}
	return v
}

// filterText returns a filter as one line of JSON. Unlike a list of its fields, this cannot leave out a condition.
func filterText(f *v1.TaskFilter) string {
	data, _ := protojson.MarshalOptions{UseProtoNames: true}.Marshal(f) // The server checks a filter, and refuses what fails here.
	// protojson varies its spaces on purpose, and encoding it again removes them.
	text, _ := encodeJSON(json.RawMessage(data), "", "")
	return text
}

func actionText(v operationView) string {
	msg := strings.ReplaceAll(v.Action, "_", " ")
	switch {
	case v.ToQueue != "":
		msg += " to " + v.ToQueue
	case v.Priority != 0:
		msg += " " + text.Count(v.Priority)
	case v.RunAt != nil:
		msg += " until " + v.RunAt.Local().Format(time.DateTime)
	}
	if v.DryRun {
		msg += " (dry run)"
	}
	return msg
}

func (a *app) printOperation(op *v1.Operation) error {
	v := viewOperation(op)
	if a.json() {
		return a.printJSON(v)
	}
	var selects []string
	if v.IDCount > 0 {
		selects = append(selects, text.Plural(v.IDCount, "ID"))
	}
	if v.Filter != nil {
		selects = append(selects, string(v.Filter))
	}
	t := a.newTable()
	t.field("Operation", v.ID)
	t.field("Queue", v.Queue)
	t.field("Namespace", v.Namespace)
	t.field("Action", actionText(v))
	t.field("Selects", cmp.Or(strings.Join(selects, " and "), "all tasks"))
	if v.RateLimit > 0 {
		t.field("Rate limit", text.PerSecond(v.RateLimit))
	}
	t.field("State", v.State)
	t.field("Problem", v.Problem)
	t.field("Examined", text.Count(v.Examined)+" of about "+text.Count(v.Total))
	t.field("Changed", text.Count(v.Changed))
	t.field("Skipped", skippedText(op))
	t.field("Started", viewTimeText(v.StartedAt))
	t.field("Started by", printable(v.StartedBy, unlimited))
	t.field("Ended", viewTimeText(v.EndedAt))
	return t.flush()
}
