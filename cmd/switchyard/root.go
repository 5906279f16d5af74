package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/accesscmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/alertscmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/backupcmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/benchcmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/clustercmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/configcmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/doctorcmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/explaincmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/outboxcmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/postgrescmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/queuecmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/servercmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/shardcmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/taskcmd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/workcmd"
)

// exitCodes ends the help of the root command.
const exitCodes = `
Exit codes: 0 success; 1 other error; 2 usage error; 3 not found; 4 refused;
5 server unreachable, overloaded or too slow; 6 partial success; 7 storage
failure; 8 failed tasks are waiting for a retry; 130 interrupted.
`

func newRootCommand(a *cli.App) *cobra.Command {
	root := &cobra.Command{
		Use:   "switchyard",
		Short: "A durable task queue: server, client and worker in one",
		Long: `Switchyard is a durable task queue. This command runs the server, adds tasks,
processes them with any program, and manages queues and clusters.`,
		Example: `  switchyard dev                               start a server, data in ./switchyard-data
  switchyard add thumbnails cat.jpg            add a task
  switchyard work thumbnails -- ./thumbnail.sh run a program per task
  switchyard queue list                        show the queues and their backlogs
  switchyard task search cat.jpg               see what became of a task`,
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	help := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		help(c, args)
		if c == root {
			fmt.Fprint(c.OutOrStdout(), exitCodes)
		}
	})
	cli.AsGroup(root)
	a.Bind(root)

	root.AddGroup(
		&cobra.Group{ID: "start", Title: "Getting started:"},
		&cobra.Group{ID: "tasks", Title: "Tasks:"},
		&cobra.Group{ID: "manage", Title: "Queues:"},
		&cobra.Group{ID: "server", Title: "Servers:"},
		&cobra.Group{ID: "cluster", Title: "Clusters:"},
	)
	for group, cmds := range map[string][]*cobra.Command{
		"start": {servercmd.NewDevCommand(a), taskcmd.NewAddCommand(a), workcmd.NewWorkCommand(a)},
		"server": {
			servercmd.NewServerCommand(a), servercmd.NewInfoCommand(a), servercmd.NewReloadCommand(a),
			servercmd.NewHealthCommand(a), servercmd.NewClockCommand(a),
			servercmd.NewCheckCommand(a), servercmd.NewRecoverCommand(a), accesscmd.NewCertCommand(a), accesscmd.NewAccessCommand(a),
			configcmd.NewConfigCommand(a), doctorcmd.NewDoctorCommand(a), alertscmd.NewAlertsCommand(a), postgrescmd.NewPostgresCommand(a),
			backupcmd.NewBackupCommand(a), backupcmd.NewRestoreCommand(a),
		},
		"tasks": {
			taskcmd.NewCallCommand(a), taskcmd.NewTaskCommand(a),
			taskcmd.NewOperationCommand(a), taskcmd.NewErasureCommand(a), taskcmd.NewScheduleCommand(a), outboxcmd.NewOutboxCommand(a),
		},
		"manage": {
			queuecmd.NewQueueCommand(a), explaincmd.NewTopCommand(a), explaincmd.NewExplainCommand(a), queuecmd.NewNamespaceCommand(a),
			queuecmd.NewLimitCommand(a),
			benchcmd.NewBenchCommand(a), benchcmd.NewSimulateCommand(a),
		},
		"cluster": {clustercmd.NewClusterCommand(a), shardcmd.NewShardCommand(a)},
	} {
		for _, c := range cmds {
			c.GroupID = group
			root.AddCommand(c)
		}
	}
	root.AddCommand(servercmd.NewVersionCommand(a), cli.NewProfileCommand(a), workcmd.NewGuardCommand(a))
	a.AddCompletion(root)
	cli.ReadAsTyped(root)
	return root
}
