package taskcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/input"
)

// The names of the policies, indexed by their values in the SDK.
var (
	missedNames  = []string{switchyard.MissedOne: "one", switchyard.MissedSkip: "skip", switchyard.MissedAll: "all"}
	overlapNames = []string{switchyard.OverlapAllow: "allow", switchyard.OverlapSkip: "skip", switchyard.OverlapReplace: "replace"}
)

func NewScheduleCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "schedule",
		Short: "Manage recurring tasks",
		Example: `  switchyard schedule put reports nightly --cron '30 2 * * *' --time-zone Europe/Berlin
  switchyard schedule list`,
	}
	return cli.AsGroup(c, newSchedulePutCommand(a), newScheduleListCommand(a), newSchedulePruneCommand(a),
		scheduleVerb(a, "get", "Show a schedule with its last and next runs", showing(switchyard.Schedules.Get)),
		scheduleVerb(a, "pause", "Pause a schedule", showing(switchyard.Schedules.Pause)),
		scheduleVerb(a, "resume", "Resume a paused schedule", showing(switchyard.Schedules.Resume)),
		scheduleVerb(a, "run", "Run a schedule now and print the task ID", runSchedule),
		scheduleVerb(a, "delete", "Delete a schedule and keep its tasks", deleteSchedule))
}

// withSchedules goes through the SDK, as add does, because the two share the flags of a task.
func withSchedules(parent context.Context, a *cli.App, fn func(context.Context, switchyard.Schedules) error) error {
	client, err := a.Connect(parent, switchyard.WithFailOnOutage())
	if err != nil {
		return err
	}
	defer client.Close()
	// The client applies --timeout to each call, so a long list is not cut short.
	return fn(parent, client.Schedules())
}

type scheduleAction func(ctx context.Context, a *cli.App, s switchyard.Schedules, queue, name string) error

func scheduleVerb(a *cli.App, verb, short string, do scheduleAction) *cobra.Command {
	return &cobra.Command{
		Use: verb + " QUEUE NAME", Short: short, Args: cli.ExactArgs("QUEUE", "NAME"),
		Example: "  switchyard schedule " + verb + " reports nightly",
		RunE: func(c *cobra.Command, args []string) error {
			return withSchedules(c.Context(), a, func(ctx context.Context, s switchyard.Schedules) error { return do(ctx, a, s, args[0], args[1]) })
		},
	}
}

func showing(call func(switchyard.Schedules, context.Context, string, string) (*switchyard.ScheduleInfo, error)) scheduleAction {
	return func(ctx context.Context, a *cli.App, s switchyard.Schedules, queue, name string) error {
		info, err := call(s, ctx, queue, name)
		if err != nil {
			return err
		}
		return printSchedule(a, info)
	}
}

func runSchedule(ctx context.Context, a *cli.App, s switchyard.Schedules, queue, name string) error {
	id, err := s.Run(ctx, queue, name)
	if err != nil {
		return err
	}
	return a.Done(map[string]string{"id": id}, "%s", id)
}

func deleteSchedule(ctx context.Context, a *cli.App, s switchyard.Schedules, queue, name string) error {
	if err := s.Delete(ctx, queue, name); err != nil {
		return err
	}
	return a.Done(map[string]any{"queue": queue, "name": name, "deleted": true}, "deleted schedule %s from %s", name, queue)
}

// onlyForAdd are the flags of add that make no sense for the task of a schedule.
var onlyForAdd = []string{
	"files", "null", "progress", "batch", "in-flight", "id", "delay", "run-at",
	"after", "members", "member-of", "ignore-failed-dependencies",
}

func newSchedulePutCommand(a *cli.App) *cobra.Command {
	var s switchyard.Schedule
	var missed, overlap, owner string
	var start, end cli.ZonedTimeFlag
	var task addFlags
	add := task.command(a)
	c := &cobra.Command{
		Use:   "put QUEUE NAME [PAYLOAD]",
		Short: "Create or replace a schedule",
		Long: `Create a schedule that adds a task to the queue, as set by --cron or --every.

If the schedule exists, all its settings are replaced. It stays paused if it was,
and its next run changes only if its timing does, so this is safe to repeat on
every deployment. The output has the schedule in words and its next runs.`,
		Example: `  switchyard schedule put reports nightly sales --cron '30 2 * * *' --time-zone Europe/Berlin
  switchyard schedule put feeds refresh --every 5m --jitter 30s --overlap skip --kind fetch`,
		Args: cli.OptionalArg("QUEUE", "NAME", "PAYLOAD"),
		RunE: func(c *cobra.Command, args []string) (err error) {
			s.Missed = switchyard.MissedPolicy(slices.Index(missedNames, input.Respell(missed, missedNames...)))
			s.Overlap = switchyard.OverlapPolicy(slices.Index(overlapNames, input.Respell(overlap, overlapNames...)))
			switch {
			case (s.Cron == "") == (s.Every == 0):
				err = errors.New("use either --cron or --every")
			case s.Missed < 0:
				err = fmt.Errorf("--missed %q is not one of: %s", missed, strings.Join(missedNames, ", "))
			case s.Overlap < 0:
				err = fmt.Errorf("--overlap %q is not one of: %s", overlap, strings.Join(overlapNames, ", "))
			default:
				s.Task, err = task.task(add)
			}
			if err != nil {
				return cli.UsageOf(c, err)
			}
			if s.StartAt, err = start.In(s.TimeZone); err != nil {
				return cli.UsageOf(c, fmt.Errorf("--start-at %w", err))
			}
			if s.EndAt, err = end.In(s.TimeZone); err != nil {
				return cli.UsageOf(c, fmt.Errorf("--end-at %w", err))
			}
			s.Task.Payload = []byte(strings.Join(args[2:], ""))
			s.Task.JSON = isJSON(s.Task.Payload)
			return withSchedules(c.Context(), a, func(ctx context.Context, schedules switchyard.Schedules) error {
				info, err := schedules.PutOwned(ctx, owner, args[0], args[1], s)
				if err != nil {
					return err
				}
				return printSchedule(a, info)
			})
		},
	}
	fs := c.Flags()
	fs.StringVar(&s.Cron, "cron", "", "cron `EXPRESSION`: five fields, six with the seconds first, or a name such as @daily")
	fs.StringVar(&s.TimeZone, "time-zone", "", "`ZONE` of --cron, and of its --start-at and --end-at, such as Europe/Berlin (default: UTC for --cron, local for the times)")
	fs.DurationVar(&s.Every, "every", 0, "run at this interval, at least 1s")
	fs.Var(&start, "start-at", "earliest run `TIME` (RFC 3339); intervals count from it")
	fs.Var(&end, "end-at", "latest run `TIME` (RFC 3339)")
	fs.DurationVar(&s.Jitter, "jitter", 0, "delay each run by a random time up to this")
	fs.StringVar(&missed, "missed", "one", "missed runs to catch up on: one, skip (none) or all")
	fs.DurationVar(&s.Grace, "grace", 0, "how late a run can be before it counts as missed (default: 1m)")
	fs.IntVar(&s.MaxMissed, "max-missed", 0, "limit for --missed all (default: 100)")
	fs.StringVar(&overlap, "overlap", "allow", "if the previous task has not ended: allow, skip or replace")
	fs.StringVar(&owner, "owner", "", "`NAME` of the program that declares the schedule, for \"schedule prune\" (default: unchanged)")
	// The flags are shared, not copied, so add's checks see what the user has set here.
	add.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Name == "jitter" {
			f.Name = "backoff-jitter"
		}
		if !slices.Contains(onlyForAdd, f.Name) {
			fs.AddFlag(f)
		}
	})
	return c
}

func newScheduleListCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "list [QUEUE]",
		Short:   "List schedules",
		Example: "  switchyard schedule list\n  switchyard schedule list reports -o json",
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 1 {
				return cli.ExactArgs("QUEUE")(c, args)
			}
			return withSchedules(c.Context(), a, func(ctx context.Context, s switchyard.Schedules) error {
				return printSchedules(a, s.List(ctx, strings.Join(args, "")))
			})
		},
	}
}

// prunedView names schedules as QUEUE/NAME.
type prunedView struct {
	Deleted []string `json:"deleted"`
	Omitted []string `json:"omitted"`
	Missing []string `json:"missing"`
}

func newSchedulePruneCommand(a *cli.App) *cobra.Command {
	var grace time.Duration
	c := &cobra.Command{
		Use:   "prune OWNER [QUEUE/NAME...]",
		Short: "Delete an owner's schedules, except those named",
		Long: `Keep the named schedules of an owner, and mark its others as omitted. A later
prune deletes those whose mark is older than --grace, and unmarks those that it
names. So old and new versions of a program can overlap. Schedules
without this owner are never touched.`,
		Example: `  switchyard schedule put reports nightly --cron @daily --owner shop
  switchyard schedule prune shop reports/nightly`,
		Args: cli.AtLeast("OWNER"),
		RunE: func(c *cobra.Command, args []string) error {
			req := &v1.PruneSchedulesRequest{Namespace: a.Namespace, Owner: args[0], Grace: durationpb.New(grace)}
			for _, arg := range args[1:] {
				queue, name, ok := strings.Cut(arg, "/")
				if !ok {
					return cli.UsageOf(c, fmt.Errorf("%q is not QUEUE/NAME", arg))
				}
				req.Keep = append(req.Keep, &v1.ScheduleRef{Queue: queue, Name: name})
			}
			if err := a.Require(c.Context(), feature.ScheduleOwners, "schedule prune"); err != nil {
				return err
			}
			client, err := a.Connect(c.Context(), switchyard.WithFailOnOutage())
			if err != nil {
				return err
			}
			defer client.Close()
			ctx, cancel := context.WithTimeout(c.Context(), a.Timeout)
			defer cancel()
			resp, err := v1.NewScheduleServiceClient(client.Conn()).PruneSchedules(ctx, req)
			if err != nil {
				return err
			}
			var lines []string
			names := func(refs []*v1.ScheduleRef, format string) []string {
				return cli.Map(refs, func(ref *v1.ScheduleRef) string {
					name := ref.GetQueue() + "/" + ref.GetName()
					lines = append(lines, fmt.Sprintf(format, name))
					return name
				})
			}
			view := prunedView{
				Deleted: names(resp.GetDeleted(), "deleted %s"),
				Omitted: names(resp.GetOmitted(), "marked %s; another prune deletes it, once --grace is over"),
				Missing: names(resp.GetMissing(), "%s does not exist"),
			}
			if a.JSON() {
				return a.PrintJSON(view)
			}
			_, err = fmt.Fprintln(a.Stdout, cmp.Or(strings.Join(lines, "\n"), "nothing to prune"))
			return err
		},
	}
	c.Flags().DurationVar(&grace, "grace", 5*time.Minute, "how long a schedule must have been omitted before it is deleted")
	return c
}
