package servercmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/input"
)

type clockView struct {
	Now       time.Time `json:"now"`
	TestClock bool      `json:"test_clock"`
}

func NewClockCommand(a *cli.App) *cobra.Command {
	var advance string
	c := &cobra.Command{
		Use:   "clock",
		Short: "Show a server's time, or advance a test clock",
		Long: `Show the time by which a server runs its tasks. With --advance, first move it
forward and wait until the server has done what is then due. That needs a server
that was started with "switchyard dev --test-clock".`,
		Example: `  switchyard clock
  switchyard clock --advance 1h`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			var by *durationpb.Duration
			if c.Flags().Changed("advance") {
				d, err := input.Duration(advance)
				if err != nil {
					return cli.UsageOf(c, fmt.Errorf("--advance: %w", err))
				}
				by = durationpb.New(d)
			}
			v, err := askClock(c.Context(), a, by)
			if err != nil {
				return err
			}
			if a.JSON() {
				return a.PrintJSON(v)
			}
			_, err = fmt.Fprintln(a.Stdout, v.Now.Format(time.RFC3339))
			return err
		},
	}
	c.Flags().StringVar(&advance, "advance", "", "move a test clock forward by this `DURATION`")
	return c
}

// askClock advances the clock, unless by is nil, and returns its time.
func askClock(ctx context.Context, a *cli.App, by *durationpb.Duration) (clockView, error) {
	client, err := a.Connect(ctx, switchyard.WithGRPC(cli.FailFast))
	if err != nil {
		return clockView{}, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	server := v1.NewServerServiceClient(client.Conn())
	if by != nil {
		resp, err := server.AdvanceClock(ctx, &v1.AdvanceClockRequest{By: by})
		return clockView{resp.GetNow().AsTime(), true}, err
	}
	info, err := server.GetServerInfo(ctx, &v1.GetServerInfoRequest{})
	if err == nil && info.GetNow() == nil {
		err = cli.Exitf(cli.ExitFailed, "version %s of the server does not tell its time", cli.Printable(info.GetVersion(), 80))
	}
	return clockView{info.GetNow().AsTime(), info.GetTestClock()}, err
}
