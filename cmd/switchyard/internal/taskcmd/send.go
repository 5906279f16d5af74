package taskcmd

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

type sentView struct {
	ID          string `json:"id"`
	Name        string `json:"name"`
	Was         string `json:"was"`
	AlreadySent bool   `json:"already_sent"`
	Received    bool   `json:"received"`
	Unread      int32  `json:"unread"`
}

func newTaskSendCommand(a *cli.App) *cobra.Command {
	var key, messageID string
	c := &cobra.Command{
		Use:   "send QUEUE ID NAME [JSON]",
		Short: "Send a message to a task",
		Long: `Send a task a value that queues up behind the others of its name. Each wait of
its handler consumes one. A dead task keeps messages for its redrive.`,
		Example: `  switchyard task send chats 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10 question '"Where is my order?"'`,
		Args:    cli.OptionalArg("QUEUE", "ID", "NAME", "JSON"),
		RunE: func(c *cobra.Command, args []string) error {
			args, err := resolveTask(a, c, args)
			if err != nil {
				return err
			}
			value, err := sentValue("message", args)
			if err != nil {
				return cli.UsageOf(c, err)
			}
			if err := a.Require(c.Context(), feature.Messages, "messages"); err != nil {
				return err
			}
			resp, err := a.Steps().SendMessage(c.Context(), &v1.SendMessageRequest{
				Namespace: a.Namespace, Queue: args[0], Id: args[1], Key: key, Name: args[2], Value: value, MessageId: cmp.Or(messageID, switchyard.NewID()),
			})
			if err != nil {
				return err
			}
			v := sentView{args[1], args[2], cli.StateName(resp.GetState()), resp.GetAlreadySent(), resp.GetReceived(), resp.GetUnread()}
			return a.Done(v, "sent message %q to task %s; %s", v.Name, v.ID, messageEffect(resp))
		},
	}
	c.Flags().StringVar(&messageID, "message-id", "", "an `ID` by which the task recognises the message if you send it again")
	cli.KeyFlag(c, &key)
	return c
}

func messageEffect(resp *v1.SendMessageResponse) string {
	switch {
	case resp.GetAlreadySent():
		return "the task had it already"
	case resp.GetState() == v1.TaskState_TASK_STATE_DEAD:
		return "the task is dead, and keeps it for its redrive"
	case resp.GetReceived():
		return "it ended the task's wait"
	}
	return "the task has " + text.Plural(resp.GetUnread(), "unread message")
}
