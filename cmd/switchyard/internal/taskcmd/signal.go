package taskcmd

import (
	"fmt"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/input"
)

type signalView struct {
	ID          string `json:"id"`
	Name        string `json:"name"`
	Was         string `json:"was"`
	AlreadySent bool   `json:"already_sent"`
	Received    bool   `json:"received"`
	Late        bool   `json:"late"`
}

func newTaskSignalCommand(a *cli.App) *cobra.Command {
	var key string
	c := &cobra.Command{
		Use:   "signal QUEUE ID NAME [JSON]",
		Short: "Send a signal to a task",
		Long: `Send a task a named value, which is kept until its handler waits for it.

Each name holds one value. Sending that again has no effect, and another one is
refused. A dead task keeps signals for its redrive.`,
		Example: `  switchyard task signal media 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10 paid
  switchyard task signal media 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10 review '{"approved": true}'`,
		Args: cli.OptionalArg("QUEUE", "ID", "NAME", "JSON"),
		RunE: func(c *cobra.Command, args []string) error {
			args, err := resolveTask(a, c, args)
			if err != nil {
				return err
			}
			value, err := sentValue("signal", args)
			if err != nil {
				return cli.UsageOf(c, err)
			}
			req := &v1.SignalTaskRequest{Namespace: a.Namespace, Queue: args[0], Id: args[1], Key: key, Name: args[2], Value: value}
			if err := a.Require(c.Context(), feature.Steps, "signals"); err != nil {
				return err
			}
			resp, err := a.Steps().SignalTask(c.Context(), req)
			if err != nil {
				return err
			}
			v := signalView{req.Id, req.Name, cli.StateName(resp.GetState()), resp.GetAlreadySent(), resp.GetReceived(), resp.GetLate()}
			effect := "it is kept until the task waits for it"
			switch {
			case v.AlreadySent:
				effect = "the task had it already"
			case v.Received:
				effect = "it ended the task's wait"
			case v.Late:
				effect = "it is too late, since the wait for it has timed out"
			case resp.GetState() == v1.TaskState_TASK_STATE_DEAD:
				effect = "the task is dead, and keeps it for its redrive"
			}
			return a.Done(v, "sent signal %q to task %s; %s", v.Name, v.ID, effect)
		},
	}
	cli.KeyFlag(c, &key)
	return c
}

// sentValue returns the value among the arguments of a signal or a message, or nil.
func sentValue(what string, args []string) (*v1.Value, error) {
	if len(args) <= 3 {
		return nil, nil
	}
	if err := input.CheckJSON([]byte(args[3])); err != nil {
		return nil, fmt.Errorf(`the value of %s %q is not JSON: %w; write a text as '"text"'`, what, args[2], err)
	}
	return &v1.Value{Payload: []byte(args[3]), PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()}, nil
}
