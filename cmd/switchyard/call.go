package main

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard"
)

// maxCallWait is how long servers let a call wait.
const maxCallWait = 60 * time.Second

func newCallCommand(a *app) *cobra.Command {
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
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 3 {
				return nil
			}
			return exactArgs("QUEUE", "KIND")(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			if wait <= 0 || wait > maxCallWait {
				return usageOf(c, fmt.Errorf("--wait must be greater than 0 and at most %v, not %v", maxCallWait, wait))
			}
			// If only the global --timeout is given, it is meant for this call.
			if c.Flags().Changed("timeout") && !c.Flags().Changed("wait") {
				wait = min(wait, a.timeout)
			}
			call := switchyard.Call{Kind: args[1], Timeout: wait}
			switch {
			case len(args) == 3 && args[2] == "-":
				payload, err := io.ReadAll(a.stdin)
				if err != nil {
					return fmt.Errorf("read standard input: %w", err)
				}
				call.Payload = payload
			case len(args) == 3:
				call.Payload = []byte(args[2])
			}
			for _, h := range headers {
				name, value, ok := strings.Cut(h, "=")
				if !ok || name == "" {
					return usageOf(c, fmt.Errorf("--header %q is not NAME=VALUE", h))
				}
				if call.Headers == nil {
					call.Headers = map[string]string{}
				}
				call.Headers[name] = value
			}
			client, err := a.dial(switchyard.WithFailOnOutage())
			if err != nil {
				return err
			}
			defer client.Close()
			if err := a.reach(c.Context(), client); err != nil {
				return err
			}
			answer, err := client.Call(c.Context(), args[0], call)
			var failed *switchyard.CallError
			switch {
			case errors.As(err, &failed):
				return &exitError{code: exitFailed, err: fmt.Errorf("worker %s: %s", printable(failed.Identity, 80), failed.Text)}
			case err != nil:
				return err
			case a.json():
				return a.printJSON(map[string]string{"payload": string(answer)})
			}
			return a.printPayload(answer)
		},
	}
	c.Flags().StringArrayVar(&headers, "header", nil, "`NAME=VALUE` header to send with the call; can be repeated")
	c.Flags().DurationVar(&wait, "wait", 10*time.Second, "how long to wait for the response, at most 60s; a shorter --timeout applies if --wait is not given")
	return c
}
