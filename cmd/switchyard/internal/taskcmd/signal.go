package taskcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/base/stepkey"
)

type signalView struct {
	ID          string `json:"id"`
	Name        string `json:"name"`
	Was         string `json:"was"`
	AlreadySent bool   `json:"already_sent"`
	Received    bool   `json:"received"`
	Late        bool   `json:"late"`
	Contested   bool   `json:"contested"`
}

func newTaskSignalCommand(a *cli.App) *cobra.Command {
	var key string
	c := &cobra.Command{
		Use:   "signal QUEUE ID NAME [JSON]",
		Short: "Send a signal to a task",
		Long: `Send a task a named value, which is kept until its handler waits for it.

Each name holds one value. Sending that again has no effect, and another one is
refused. A dead task keeps signals for its redrive. To reach only one particular
wait, use "task answer".`,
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
			if err := a.Require(c.Context(), feature.Steps, "signals"); err != nil {
				return err
			}
			req := &v1.SignalTaskRequest{Namespace: a.Namespace, Queue: args[0], Id: args[1], Key: key, Name: args[2], Value: value}
			_, err = sendSignal(c.Context(), a, req, req.Name)
			return err
		},
	}
	cli.KeyFlag(c, &key)
	return c
}

func newTaskAnswerCommand(a *cli.App) *cobra.Command {
	var key string
	c := &cobra.Command{
		Use:   "answer QUEUE ID ADDRESS [JSON]",
		Short: "Send a signal to one wait of a task",
		Long: `Send a signal to the wait whose address the task's handler has given out.

If that wait is over, or the task has continued or ended, the signal has no effect
and the command fails. Each wait takes one answer.`,
		Example: `  switchyard task answer chats "$ID" "$ADDRESS" true`,
		Args:    cli.OptionalArg("QUEUE", "ID", "ADDRESS", "JSON"),
		RunE: func(c *cobra.Command, args []string) error {
			args, err := resolveTask(a, c, args)
			if err != nil {
				return err
			}
			value, err := sentValue("answer", args)
			if err != nil {
				return cli.UsageOf(c, err)
			}
			if err := a.Require(c.Context(), feature.WaitAddresses, "addresses"); err != nil {
				return err
			}
			req := &v1.SignalTaskRequest{Namespace: a.Namespace, Queue: args[0], Id: args[1], Key: key, Address: args[2], Value: value}
			to, _ := stepkey.Parse(req.Address) // The server checks it.
			late, err := sendSignal(c.Context(), a, req, to.Signal)
			if late && err == nil {
				return errors.New("the answer has had no effect")
			}
			return err
		},
	}
	cli.KeyFlag(c, &key)
	return c
}

// sendSignal prints what has become of a signal.
func sendSignal(ctx context.Context, a *cli.App, req *v1.SignalTaskRequest, name string) (late bool, _ error) {
	resp, err := a.Steps().SignalTask(ctx, req)
	if err != nil {
		return false, err
	}
	v := signalView{req.Id, name, cli.StateName(resp.GetState()), resp.GetAlreadySent(), resp.GetReceived(), resp.GetLate(), resp.GetContested()}
	effect := "it is kept until the task waits for it"
	switch {
	case v.Late && req.Address == "":
		effect = "it is too late, since the wait for it is over, but a later wait for this name can still receive it"
	case v.Late:
		effect = "it is too late, since the wait for it is over"
	case v.AlreadySent:
		effect = "the task had it already"
	case v.Contested:
		effect = "it ended the task's wait, but another step had ended first, and may have won a race"
	case v.Received:
		effect = "it ended the task's wait"
	case resp.GetState() == v1.TaskState_TASK_STATE_DEAD:
		effect = "the task is dead, and keeps it for its redrive"
	}
	return v.Late, a.Done(v, "sent signal %q to task %s; %s", v.Name, v.ID, effect)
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
