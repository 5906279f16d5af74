package taskcmd

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

// maxCallWait is how long servers let a call wait.
const maxCallWait = 60 * time.Second

func NewCallCommand(a *cli.App) *cobra.Command {
	var headers []string
	var wait time.Duration
	c := &cobra.Command{
		Use:   "call QUEUE KIND [PAYLOAD]",
		Short: "Send a request to a worker and print its response",
		Long: `Send a request to one of a queue's workers and print the response. If PAYLOAD is
-, it is read from standard input. Calls are not stored: they need a running
worker that serves calls, such as the Go SDK's CallWorker.

The exit code is 5 if no worker responds within --wait, and 1 if the worker
returns an error.`,
		Example: `  switchyard call prices quote '{"sku":"a-1"}'
  switchyard call images describe - --wait 30s < cat.jpg`,
		Args: cli.OptionalArg("QUEUE", "KIND", "PAYLOAD"),
		RunE: func(c *cobra.Command, args []string) error {
			if wait <= 0 || wait > maxCallWait {
				return cli.UsageOf(c, fmt.Errorf("--wait must be greater than 0 and at most %v, not %v", maxCallWait, wait))
			}
			// If only the global --timeout is given, it is meant for this call.
			if c.Flags().Changed("timeout") && !c.Flags().Changed("wait") {
				wait = min(wait, a.Timeout)
			}
			call := switchyard.Call{Kind: args[1], Timeout: wait}
			switch {
			case len(args) == 3 && args[2] == "-":
				payload, err := io.ReadAll(io.LimitReader(a.Stdin, maxLineBytes+1))
				if err != nil {
					return fmt.Errorf("read standard input: %w", err)
				}
				if len(payload) > maxLineBytes {
					return cli.Usagef("standard input has more than %d bytes", maxLineBytes)
				}
				call.Payload = payload
			case len(args) == 3:
				call.Payload = []byte(args[2])
			}
			var err error
			if call.Headers, err = parseHeaders(headers); err != nil {
				return cli.UsageOf(c, err)
			}
			client, err := a.Connect(c.Context(), switchyard.WithFailOnOutage())
			if err != nil {
				return err
			}
			defer client.Close()
			answer, err := client.Call(c.Context(), args[0], call)
			var failed *switchyard.CallError
			switch {
			case errors.As(err, &failed):
				return cli.Exitf(cli.ExitFailed, "worker %s: %s", cli.Printable(failed.Identity, 80), failed.Text)
			case err != nil:
				return err
			case a.JSON():
				return a.PrintJSON(map[string]string{"payload": string(answer)})
			}
			return a.PrintPayload(answer)
		},
	}
	c.Flags().StringArrayVar(&headers, "header", nil, "`NAME=VALUE` header to send with the call; can be repeated")
	c.Flags().DurationVar(&wait, "wait", 10*time.Second, "how long to wait for the response, at most 60s; a shorter --timeout applies if --wait is not given")
	return c
}
