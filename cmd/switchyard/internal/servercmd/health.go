package servercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/retry/pace"
	"github.com/switchyard-dev/switchyard/server"
)

const (
	// maxHealthAnswer bounds how much of an answer is read.
	maxHealthAnswer = 4 << 10
	healthPause     = 250 * time.Millisecond
	canStopPath     = "/healthz/can-stop"
)

type healthView struct {
	Address string `json:"address"`
	Healthy bool   `json:"healthy"`
	Status  string `json:"status"`
	// Reserved says that the node has accepted --reserve.
	Reserved bool `json:"reserved,omitempty"`

	code int // of the answer
}

func NewHealthCommand(a *cli.App) *cobra.Command {
	var config string
	var live, canStop, reserve bool
	var wait, pause, reserveFor time.Duration
	c := &cobra.Command{
		Use:   "health",
		Short: "Check that the local node is ready",
		Long: `Check that the node on this machine is ready. Exits with 0 if it is, and with 1
if it is not, as the health check of a container must. It needs no credentials.

It asks over plain HTTP, at the node's health.listen or else its listen. It reads
these settings from --config and the environment, as "switchyard server" does.
A node with TLS needs health.listen. Use --address to ask somewhere else.

With --can-stop --reserve, no other member of the replica set hears that it can
stop until this node has restarted or the reservation has expired.`,
		Example: `  switchyard health
  switchyard health --wait 1m
  switchyard health --can-stop --reserve --wait 5m && systemctl restart switchyard
  switchyard health --config /etc/switchyard/switchyard.yaml`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			address, err := a.Address, error(nil)
			if !c.Flags().Changed("address") {
				address, err = server.HealthAddress(config, os.Environ())
			} else if _, _, bad := net.SplitHostPort(address); bad != nil || strings.ContainsAny(address, "/,") {
				err = fmt.Errorf("--address must be one HOST:PORT, such as the node's health.listen, not %q", address)
			}
			if err != nil {
				return cli.UsageOf(c, err)
			}
			verb := http.MethodGet
			path := "/readyz"
			switch {
			case live && canStop:
				return cli.UsageOf(c, errors.New("use --live or --can-stop, not both"))
			case reserve && !canStop:
				return cli.UsageOf(c, errors.New("--reserve needs --can-stop"))
			case reserveFor <= 0 || (!reserve && c.Flags().Changed("reserve-for")):
				return cli.UsageOf(c, errors.New("--reserve-for needs --reserve, and must be positive"))
			case reserve:
				verb = http.MethodPut
				path = canStopPath + "?for=" + url.QueryEscape((max(pause, 0) + reserveFor).String())
			case live:
				path = "/healthz"
			case canStop:
				path = canStopPath
			}
			v := awaitHealth(c.Context(), verb, address, path, a.Timeout, wait)
			v.Reserved = reserve && v.Healthy
			if reserve && v.code == http.StatusMethodNotAllowed {
				fmt.Fprintln(a.Stderr, "warning: the node runs a version without reservations, so this is only a check")
				v = awaitHealth(c.Context(), http.MethodGet, address, canStopPath, a.Timeout, wait)
			}
			pace.Sleep(c.Context(), pause)
			return printHealth(a, v)
		},
	}
	f := c.Flags()
	f.StringVar(&config, "config", "", "the node's configuration `FILE`")
	f.BoolVar(&live, "live", false, "check only that the node is alive")
	f.BoolVar(&canStop, "can-stop", false, "check that no other member of its replica set is down; needs health.listen")
	f.BoolVar(&reserve, "reserve", false, "with --can-stop, make the other members wait for this one")
	f.DurationVar(&reserveFor, "reserve-for", time.Minute, "how long the reservation lasts after the command exits")
	f.DurationVar(&wait, "wait", 0, "keep checking for this long until it succeeds")
	f.DurationVar(&pause, "then-pause", 0, "pause before exiting, so that a preStop hook lets load balancers catch up")
	return c
}

// awaitHealth probes at least once, and until the node is healthy or wait is over.
func awaitHealth(ctx context.Context, verb, address, path string, timeout, wait time.Duration) healthView {
	for end := time.Now().Add(wait); ; {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		v := probe(attempt, verb, address, path)
		cancel()
		rejected := verb == http.MethodPut && v.code/100 == 4
		if v.Healthy || rejected || !time.Now().Before(end) || !pace.Sleep(ctx, healthPause) {
			return v
		}
	}
}

func probe(ctx context.Context, verb, address, path string) healthView {
	v := healthView{Address: address}
	req, err := http.NewRequestWithContext(ctx, verb, "http://"+address+path, nil)
	var resp *http.Response
	if err == nil {
		// A bare transport follows no redirect and ignores HTTP_PROXY, which is meant for other machines.
		resp, err = (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	}
	if err != nil {
		v.Status = fmt.Sprintf("no answer from %s: %v; if the node runs, pass its --config, and set health.listen if it has TLS", address, err)
		return v
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxHealthAnswer)) // The status code decides.
	v.code = resp.StatusCode
	v.Healthy, v.Status = resp.StatusCode == http.StatusOK, cmp.Or(strings.TrimSpace(string(text)), resp.Status)
	return v
}

func printHealth(a *cli.App, v healthView) error {
	if a.JSON() {
		if err := a.PrintJSON(v); err != nil {
			return err
		}
	} else if v.Healthy {
		fmt.Fprintln(a.Stdout, cli.Printable(v.Status, cli.Unlimited))
	}
	if !v.Healthy {
		return cli.Exitf(cli.ExitFailed, "%s", v.Status)
	}
	return nil
}
