package taskcmd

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
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

func NewOperationCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "operation",
		Short: "List, follow and stop bulk operations",
		Long: `An operation changes many tasks in one queue. "task update" starts one, and the
server runs it in the background. Each queue keeps its last 100 operations.`,
		Example: `  switchyard operation list
  switchyard operation stop mail redrive-timeouts`,
	}
	return cli.AsGroup(c, newOperationListCommand(a), newOperationGetCommand(a), newOperationStopCommand(a))
}

func newOperationListCommand(a *cli.App) *cobra.Command {
	var running bool
	c := &cobra.Command{
		Use:     "list [QUEUE]",
		Aliases: []string{"ls"},
		Short:   "List operations",
		Long:    "List the operations of one queue or the whole namespace, newest first.",
		Example: `  switchyard operation list mail
  switchyard operation list --running`,
		Args: cli.OptionalArg("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			req := &v1.ListOperationsRequest{Namespace: a.Namespace, Queue: strings.Join(args, ""), RunningOnly: running}
			return a.WithConn(func(conn *cli.Conn) error { return listOperations(c.Context(), a, conn, req) })
		},
	}
	c.Flags().BoolVar(&running, "running", false, "show only running operations")
	return c
}

func listOperations(ctx context.Context, a *cli.App, conn *cli.Conn, req *v1.ListOperationsRequest) error {
	array, t, shown := &cli.ArrayWriter{Out: a.Stdout}, a.NewTable(), 0
	for more := true; more; more = req.PageToken != "" {
		call, cancel := context.WithTimeout(ctx, a.Timeout)
		resp, err := conn.Queues.ListOperations(call, req)
		if cancel(); err != nil {
			return err
		}
		for _, op := range resp.GetOperations() {
			v := viewOperation(op)
			if a.JSON() {
				if err := array.Add(v); err != nil {
					return err
				}
				continue
			}
			if shown++; shown == 1 {
				t.Row("QUEUE", "ID", "ACTION", "STATE", "CHANGED", "SKIPPED", "STARTED", "BY")
			}
			t.Row(v.Queue, v.ID, actionText(v), v.State, text.Count(v.Changed), text.Count(v.Skipped), cli.TimeText(v.StartedAt), cmp.Or(cli.Printable(v.StartedBy, 40), "-"))
		}
		req.PageToken = resp.GetNextPageToken()
	}
	if a.JSON() {
		return array.Close()
	}
	if shown == 0 {
		fmt.Fprintln(a.Stderr, "No operations found.")
	}
	return t.Flush()
}

func newOperationGetCommand(a *cli.App) *cobra.Command {
	var wait, progress bool
	c := &cobra.Command{
		Use:   "get QUEUE ID",
		Short: "Show an operation",
		Long: `Show an operation and its progress. With --wait, the exit code reflects its
result. Interrupting this command does not stop the operation.`,
		Example: "  switchyard operation get mail redrive-timeouts --wait",
		Args:    cli.ExactArgs("QUEUE", "ID"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.WithConn(func(conn *cli.Conn) error {
				op, err := askOperation(c.Context(), a, conn, &v1.Operation{Queue: args[0], Id: args[1]}, false)
				if err == nil && wait {
					op, err = followOperation(c.Context(), a, conn, op, Following{progress: progress}, context.Background())
				}
				if err != nil {
					return err
				}
				if err := printOperation(a, op); err != nil || !wait {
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

func newOperationStopCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "stop QUEUE ID",
		Short: "Stop an operation",
		Long: `Stop an operation and wait for it to end. Changes are not rolled back. A stopped
operation cannot be resumed; start a new one for the remaining tasks.`,
		Example: "  switchyard operation stop mail redrive-timeouts",
		Args:    cli.ExactArgs("QUEUE", "ID"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.WithConn(func(conn *cli.Conn) error {
				op, err := askOperation(c.Context(), a, conn, &v1.Operation{Queue: args[0], Id: args[1]}, true)
				if err == nil {
					op, err = followOperation(c.Context(), a, conn, op, Following{}, context.Background())
				}
				if err != nil {
					return err
				}
				return printOperation(a, op)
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
	Handled   int64           `json:"handled,omitempty"`
	Started   int64           `json:"started,omitempty"`
	StartedAt *time.Time      `json:"started_at"`
	StartedBy string          `json:"started_by,omitempty"`
	EndedAt   *time.Time      `json:"ended_at,omitempty"`
	Problem   string          `json:"problem,omitempty"`

	UnreadablePayloads *int64 `json:"unreadable_payloads,omitempty"`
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
		reasons = append(reasons, cli.Printable(s.GetDescription(), cli.Unlimited)+": "+text.Count(s.GetCount()))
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
		RunAt: cli.ViewTime(req.GetRunAt()), Priority: req.GetPriority(), ToQueue: req.GetToQueue(), IDCount: op.GetIdCount(),
		DryRun: req.GetDryRun(), RateLimit: req.GetRateLimit(), State: switchyard.OperationState(op.GetState()).String(),
		Total: op.GetTotal(), Examined: op.GetExamined(), Changed: op.GetChanged(), Skipped: op.GetSkipped(), Handled: op.GetHandled(), Started: op.GetStarted(),
		StartedAt: cli.ViewTime(op.GetStartedAt()), StartedBy: op.GetStartedBy(), EndedAt: cli.ViewTime(op.GetEndedAt()), Problem: op.GetProblem(),
		UnreadablePayloads: op.UnreadablePayloads,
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
	text, _ := cli.EncodeJSON(json.RawMessage(data), "", "")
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

func printOperation(a *cli.App, op *v1.Operation) error {
	v := viewOperation(op)
	if a.JSON() {
		return a.PrintJSON(v)
	}
	var selects []string
	if v.IDCount > 0 {
		selects = append(selects, text.Plural(v.IDCount, "ID"))
	}
	if v.Filter != nil {
		selects = append(selects, string(v.Filter))
	}
	t := a.NewTable()
	t.Field("Operation", v.ID)
	t.Field("Queue", v.Queue)
	t.Field("Namespace", v.Namespace)
	t.Field("Action", actionText(v))
	t.Field("Selects", cmp.Or(strings.Join(selects, " and "), "all tasks"))
	if v.RateLimit > 0 {
		t.Field("Rate limit", text.PerSecond(v.RateLimit))
	}
	t.Field("State", v.State)
	t.Field("Problem", v.Problem)
	t.Field("Examined", text.Count(v.Examined)+" of about "+text.Count(v.Total))
	t.Field("Changed", text.Count(v.Changed))
	t.Field("Skipped", skippedText(op))
	t.Field("Unreadable", unreadableIn(op).Sentence())
	t.Field("Started", cli.TimeText(v.StartedAt))
	t.Field("Started by", cli.Printable(v.StartedBy, cli.Unlimited))
	t.Field("Ended", cli.TimeText(v.EndedAt))
	return t.Flush()
}
