package queuecmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/queuefile"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

func newQueueExportCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "export [QUEUE...]",
		Short: "Print queues and their schedules as a file",
		Long: `Print the named queues, or all of the namespace, as a file for "queue apply". It
has the settings that the queues set themselves, and their schedules, except those
that a program declares. It also has their limits, or without names all limits.
Encrypted payloads stay encrypted.`,
		Example: `  switchyard queue export > queues.yaml
  switchyard queue export mails reports -o json`,
		ValidArgsFunction: a.CompleteQueues,
		RunE: func(c *cobra.Command, args []string) error {
			// An older server would not say that it has left out payloads.
			if err := a.Require(c.Context(), feature.QueueFiles, "queue export"); err != nil {
				return err
			}
			return a.WithConn(func(conn *cli.Conn) error { return export(c.Context(), a, conn, args) })
		},
	}
}

// export prints nothing unless it can print all, because applying a part would undo the rest.
func export(ctx context.Context, a *cli.App, conn *cli.Conn, names []string) error {
	queues, err := readQueues(ctx, a, conn, names)
	if err != nil {
		return err
	}
	file := &queuefile.File{}
	if a.Namespace != switchyard.DefaultNamespace {
		file.Namespace = a.Namespace
	}
	for _, q := range queues {
		if q.GetDeleting() {
			fmt.Fprintf(a.Stderr, "warning: left out queue %s, which is being deleted\n", q.GetName())
			continue
		}
		schedules, err := listSchedules(ctx, a, conn, q.GetName())
		if err != nil {
			return err
		}
		d, err := declare(a, q, schedules)
		if err != nil {
			return err
		}
		file.Queues = append(file.Queues, d)
	}
	file.Limits, err = readLimits(ctx, a, file.Queues, len(names) == 0)
	if err != nil {
		return err
	}
	if a.JSON() {
		document, err := file.JSON()
		if err != nil {
			return err
		}
		return a.PrintJSON(document)
	}
	text, err := file.YAML()
	if err == nil {
		_, err = a.Stdout.Write(text)
	}
	return err
}

// declare returns a queue as a file declares it.
func declare(a *cli.App, q *v1.Queue, schedules []*v1.Schedule) (*v1.DeclaredQueue, error) {
	d := &v1.DeclaredQueue{Name: q.GetName(), Config: q.GetConfig()}
	for _, s := range schedules {
		name := subject(q.GetName(), s.GetName())
		switch owner := s.GetOwner(); {
		case owner != "" && owner != api.FileOwner:
			fmt.Fprintf(a.Stderr, "warning: left out %s, which the program %s declares\n", name, owner)
			continue
		case s.GetContentWithheld():
			return nil, cli.Exitf(cli.ExitRefused, `cannot export %s without the right "payloads"; the file would lack its payload and headers`, name)
		case s.GetSpec() == nil:
			return nil, fmt.Errorf("cannot export %s, which the server cannot read; put it again, or delete it", name)
		}
		d.Schedules = append(d.Schedules, &v1.DeclaredSchedule{Name: s.GetName(), Spec: s.GetSpec()})
	}
	if hasUnknownFields(d) {
		return nil, fmt.Errorf("queue %s has settings that this program does not know; use one as new as the server", q.GetName())
	}
	return d, nil
}

func hasUnknownFields(m proto.Message) bool {
	known := m.ProtoReflect().New().Interface()
	data, err := proto.Marshal(m)
	if err == nil {
		err = proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, known)
	}
	return err != nil || proto.Size(known) != len(data)
}

// readQueues returns the named queues, or all if there are no names, in the order of their names.
func readQueues(ctx context.Context, a *cli.App, conn *cli.Conn, names []string) (queues []*v1.Queue, err error) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		resp, err := a.Queues().DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: a.Namespace, Queue: name})
		if err != nil {
			return nil, err
		}
		queues = append(queues, resp.GetQueue())
	}
	if len(names) > 0 {
		return queues, nil
	}
	err = eachPage(ctx, a, func(ctx context.Context, token string) (string, error) {
		resp, err := conn.Queues.ListQueues(ctx, &v1.ListQueuesRequest{Namespace: a.Namespace, PageSize: cli.PageSize, PageToken: token})
		queues = append(queues, cli.Map(resp.GetQueues(), (*v1.ListQueuesResponse_Entry).GetQueue)...)
		return resp.GetNextPageToken(), err
	})
	return queues, err
}

func listSchedules(ctx context.Context, a *cli.App, conn *cli.Conn, queue string) (all []*v1.Schedule, err error) {
	err = eachPage(ctx, a, func(ctx context.Context, token string) (string, error) {
		resp, err := conn.Schedules.ListSchedules(ctx, &v1.ListSchedulesRequest{Namespace: a.Namespace, Queue: queue, PageSize: cli.PageSize, PageToken: token})
		all = append(all, resp.GetSchedules()...)
		return resp.GetNextPageToken(), err
	})
	return all, err
}

// eachPage reads a list to its end. The time limit is for each page.
func eachPage(ctx context.Context, a *cli.App, read func(ctx context.Context, token string) (next string, err error)) error {
	for token := ""; ; {
		call, cancel := context.WithTimeout(ctx, a.Timeout)
		next, err := read(call, token)
		cancel()
		if err != nil || next == "" {
			return err
		}
		token = next
	}
}
