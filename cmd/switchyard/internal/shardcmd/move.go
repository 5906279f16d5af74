package shardcmd

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// statusLine is the text of a progress line. It is safe for concurrent use.
type statusLine struct {
	mu   sync.Mutex
	text string
}

func (s *statusLine) set(text string) { s.mu.Lock(); s.text = text; s.mu.Unlock() }

func (s *statusLine) get() string { s.mu.Lock(); defer s.mu.Unlock(); return s.text }

type failureView struct {
	Bucket uint32 `json:"bucket"`
	Code   string `json:"code,omitempty"`
	Text   string `json:"text"`
}

func viewFailure(f *v1.BucketFailure) failureView {
	return failureView{f.GetBucket(), f.GetCode(), f.GetText()}
}

// namedFailures limits the failures that are printed for each error code.
const namedFailures = 5

// printFailures prints the first few failures of each kind.
func printFailures(w io.Writer, failed []failureView) {
	seen := map[string]int{}
	for _, f := range failed {
		if seen[f.Code]++; seen[f.Code] <= namedFailures {
			fmt.Fprintf(w, "%s (%s)\n", cli.Printable(f.Text, 300), f.Code)
		}
	}
	for code, n := range seen {
		if n > namedFailures {
			fmt.Fprintf(w, "and %s more (%s)\n", text.Count(n-namedFailures), code)
		}
	}
}

func newShardSendCommand(a *cli.App) *cobra.Command {
	var show bool
	c := &cobra.Command{
		Use:   "send BUCKETS SET",
		Short: "Move buckets to a replica set",
		Long: `Move buckets to a replica set, wherever they are, and wait until all moves have
succeeded or failed. The buckets stay readable and writable. Ctrl-C cancels the
moves that have not finished. Exit code 6 means that some buckets did not move.

The rebalancer may move the buckets back. To prevent that, pin them or turn it
off.`,
		Example: `  switchyard shard send 7 store-2
  switchyard shard send 1-100,205 store-2 --progress`,
		Args: cli.ExactArgs("BUCKETS", "SET"),
		RunE: func(c *cobra.Command, args []string) error {
			spans, err := parseBuckets(c, args[0])
			if err != nil {
				return err
			}
			return send(c.Context(), a, &v1.MoveBucketsRequest{Buckets: spans, ReplicaSet: args[1]}, show)
		},
	}
	c.Flags().BoolVar(&show, "progress", false, "show progress even when standard error is not a terminal")
	return c
}

func send(parent context.Context, a *cli.App, req *v1.MoveBucketsRequest, show bool) error {
	ctx, _, stop := cli.Interrupts(parent)
	defer stop()
	start := time.Now()
	var line statusLine
	line.set("locating buckets")
	var last *v1.MoveBucketsResponse
	failed := []failureView{}
	err := a.WithCluster(func(cc v1.ClusterServiceClient) error {
		p := a.StartProgress(show, 500*time.Millisecond, 200*time.Millisecond, line.get)
		defer p.End()
		stream, err := cc.MoveBuckets(ctx, req)
		if err != nil {
			return err
		}
		return cli.EachOf(stream, func(resp *v1.MoveBucketsResponse) error {
			last = resp
			failed = append(failed, cli.Map(resp.GetFailed(), viewFailure)...)
			line.set(sendLine(resp, len(failed), time.Since(start)))
			return nil
		})
	})
	if err != nil && (last == nil || ctx.Err() == nil) {
		return err
	}
	took := time.Since(start)
	if a.JSON() {
		if err := a.PrintJSON(map[string]any{
			"replica_set": req.GetReplicaSet(), "total": last.GetTotal(), "moved": last.GetMoved(), "already_there": last.GetAlready(), "failed": failed,
			"complete": err == nil, "seconds": took.Seconds(),
		}); err != nil {
			return err
		}
	} else {
		printFailures(a.Stderr, failed)
		already := ""
		if n := last.GetAlready(); n > 0 {
			already = fmt.Sprintf("; %s already there", text.Count(int64(n)))
		}
		fmt.Fprintf(a.Stdout, "moved %s of %s to %s in %s%s\n", text.Count(int64(last.GetMoved())), text.Plural(int64(last.GetTotal()), "bucket"), req.GetReplicaSet(), text.Duration(took), already)
	}
	switch {
	case err != nil:
		return cli.Exitf(cli.ExitInterrupted, "interrupted; unfinished moves were cancelled")
	case len(failed) > 0:
		return cli.Exitf(cli.ExitPartly, "%s did not move", text.Plural(len(failed), "bucket"))
	}
	return nil
}

func sendLine(resp *v1.MoveBucketsResponse, failed int, took time.Duration) string {
	msg := fmt.Sprintf("%s of %s moved", text.Count(int64(resp.GetMoved())), text.Count(int64(resp.GetTotal())))
	if failed > 0 {
		msg += fmt.Sprintf(", %s failed", text.Count(failed))
	}
	if resp.GetMoved() > 0 {
		msg += ", " + text.PerSecond(float64(resp.GetMoved())/took.Seconds())
	}
	if moves := resp.GetMoves(); len(moves) > 0 {
		msg += fmt.Sprintf(", %s in progress: bucket %d %s", text.Count(len(moves)), moves[0].GetBucket(), moves[0].GetPhase())
		if moves[0].GetBytes() > 0 {
			msg += " " + cli.BytesText(moves[0].GetBytes())
		}
	}
	return msg
}

func newShardCancelSendCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "cancel-send BUCKETS",
		Short: "Cancel unfinished bucket moves",
		Long: `Cancel the moves of buckets, which then stay where they are. Buckets that are
not moving are ignored. A move that can no longer be undone is completed
instead.`,
		Example: `  switchyard shard cancel-send 7
  switchyard shard cancel-send 1-3000`,
		Args: cli.ExactArgs("BUCKETS"),
		RunE: func(c *cobra.Command, args []string) error {
			spans, err := parseBuckets(c, args[0])
			if err != nil {
				return err
			}
			resp, err := a.Cluster().CancelMoves(c.Context(), &v1.CancelMovesRequest{Buckets: spans})
			if err != nil {
				return err
			}
			return a.Done(map[string]any{"cancelled": resp.GetCancelled()}, "cancelled %s", text.Plural(int64(resp.GetCancelled()), "move"))
		},
	}
}
