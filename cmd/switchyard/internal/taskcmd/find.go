package taskcmd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
)

// lookup lets a command that takes QUEUE ID name its task in other ways.
type lookup struct {
	app *cli.App
	// readOnly makes the queue optional. A change must not fall on another queue's task just because the intended one is gone.
	readOnly bool
	unique   string
}

// readOnlyAnnotation marks the commands of readingByName.
const readOnlyAnnotation = "read-only"

func lookupOf(a *cli.App, c *cobra.Command) *lookup {
	return &lookup{app: a, readOnly: c.Annotations[readOnlyAnnotation] != "", unique: c.Flag("unique").Value.String()}
}

// readingByName gives a command --unique, and makes its queue optional. The command must call resolveTask.
func readingByName(a *cli.App, c *cobra.Command) *cobra.Command {
	changingByName(a, c)
	c.Long += " Without QUEUE, all queues are searched."
	c.Annotations = map[string]string{readOnlyAnnotation: "true"}
	return c
}

// changingByName gives a command --unique. The command must call resolveTask.
func changingByName(a *cli.App, c *cobra.Command) *cobra.Command {
	c.Long += "\n\nWith --unique, leave out the ID."
	c.Flags().String("unique", "", "name the task by its unique `VALUE`, and by --key if it has one")
	checkArgs := c.Args
	c.Args = func(c *cobra.Command, args []string) error {
		req, rest, err := lookupOf(a, c).request(c, args)
		if err != nil {
			return cli.UsageOf(c, err)
		}
		if req != nil {
			args = append([]string{"QUEUE", "ID"}, rest...)
		}
		return checkArgs(c, args)
	}
	return c
}

// resolveTask returns the arguments of a command with the queue and the ID of a task that was named in another way.
func resolveTask(a *cli.App, c *cobra.Command, args []string) ([]string, error) {
	l := lookupOf(a, c)
	req, rest, err := l.request(c, args)
	if req == nil || err != nil {
		return args, err
	}
	task, err := l.find(c, req)
	if err != nil {
		return nil, err
	}
	return append([]string{task.GetQueue(), task.GetId()}, rest...), nil
}

func isTaskID(word string) bool {
	_, err := apierr.ParseUUID(word)
	return err == nil
}

// request returns what has to be looked up, or nil, and the arguments that follow the task.
func (l *lookup) request(c *cobra.Command, args []string) (*v1.FindTasksRequest, []string, error) {
	req := &v1.FindTasksRequest{Namespace: l.app.Namespace, Unique: l.unique, Key: c.Flag("key").Value.String()}
	if !c.Flags().Changed("unique") {
		if !l.readOnly || len(args) != 1 || !isTaskID(args[0]) {
			return nil, args, nil
		}
		req.Id = args[0]
		return req, nil, nil
	}
	switch {
	case l.unique == "":
		return nil, nil, errors.New("--unique must not be empty")
	case len(args) == 0 && l.readOnly:
		return req, nil, nil
	case len(args) == 0 || args[0] == "":
		return nil, nil, errors.New("missing argument QUEUE")
	case slices.ContainsFunc(args[1:], isTaskID):
		return nil, nil, errors.New("give an ID or --unique, not both")
	}
	req.Queue = args[0]
	return req, args[1:], nil
}

func (l *lookup) find(c *cobra.Command, req *v1.FindTasksRequest) (*v1.TaskRef, error) {
	if err := l.app.Require(c.Context(), feature.History, "--unique, or an ID without its queue"); err != nil {
		return nil, err
	}
	resp, err := l.app.Tasks().FindTasks(c.Context(), req)
	if err != nil {
		return nil, err
	}
	if resp.GetMoreQueues() {
		fmt.Fprintln(l.app.Stderr, tooManyQueues)
	}
	switch found := resp.GetTasks(); len(found) {
	case 0:
		return nil, l.notFound(req)
	case 1:
		return found[0], nil
	default:
		names := strings.Join(cli.Map(found, (*v1.TaskRef).GetQueue), ", ")
		return nil, cli.Usagef("several queues have a task %q; name one of them: %s", cmp.Or(req.Unique, req.Id), cli.Printable(names, 500))
	}
}

func (l *lookup) notFound(req *v1.FindTasksRequest) error {
	if req.Unique == "" {
		return cli.Exitf(cli.ExitNotFound, "no queue has task %s; it may have ended without being kept", req.Id)
	}
	search := l.app.Command("task search", req.Unique)
	if req.Key == "" {
		return cli.Exitf(cli.ExitNotFound, "no task without a key has the unique value %q; give its --key, or try: %s", req.Unique, search)
	}
	return cli.Exitf(cli.ExitNotFound, "no task with key %q has the unique value %q; try: %s", req.Key, req.Unique, search)
}
