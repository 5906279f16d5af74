package shardcmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

type findingView struct {
	Severity   string `json:"severity"`
	Kind       string `json:"kind"`
	Buckets    string `json:"buckets,omitempty"`
	ReplicaSet string `json:"replica_set,omitempty"`
	Member     string `json:"member,omitempty"`
	Text       string `json:"text"`
	Repair     string `json:"repair,omitempty"`
}

func viewFinding(f *v1.StoreFinding) findingView {
	buckets := cli.SpansText(f.GetBuckets())
	return findingView{f.GetSeverity(), f.GetKind(), buckets, f.GetReplicaSet(), f.GetMember(), f.GetText(),
		strings.ReplaceAll(f.GetRepair(), "BUCKETS", buckets)} // not shortened, since users run it
}

func newShardCheckCommand(a *cli.App) *cobra.Command {
	var owners, deep, show bool
	var list string
	c := &cobra.Command{
		Use:   "check",
		Short: "Check that every bucket has one owner and that replicas agree",
		Long: `Check that every bucket has exactly one owner, that every member answers, and
that the members of each replica set have the same rows. The check reads all
rows on all members while traffic and moves continue, and suggests a repair for
each finding. Without --deep it changes nothing.

--deep compares all rows at the same position of the log, including buckets that
change constantly and the replica set's own records. The members do the same in
the background, only more slowly. A member whose rows differ from the majority's
leaves service and is rebuilt from the others. --deep also verifies the tables in
each member's rows, snapshot and log, but not the log's segments.

The exit code is 1 if something is wrong or could not be checked.`,
		Example: `  switchyard shard check
  switchyard shard check --owners-only
  switchyard shard check --deep
  switchyard shard check --buckets 1-100 -o json`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			req := &v1.CheckStoreRequest{OwnersOnly: owners, Deep: deep}
			if list != "" {
				spans, err := parseBuckets(c, list)
				if err != nil {
					return err
				}
				req.Buckets = spans
			}
			return check(c.Context(), a, req, show)
		},
	}
	f := c.Flags()
	f.BoolVar(&owners, "owners-only", false, "check only the owners of buckets, not their rows")
	f.BoolVar(&deep, "deep", false, "verify the tables and compare the rows of all members; rebuild those that are wrong")
	f.StringVar(&list, "buckets", "", "only these `BUCKETS`")
	c.MarkFlagsMutuallyExclusive("deep", "owners-only")
	c.MarkFlagsMutuallyExclusive("deep", "buckets")
	f.BoolVar(&show, "progress", false, "show progress even when standard error is not a terminal")
	return c
}

func check(parent context.Context, a *cli.App, req *v1.CheckStoreRequest, show bool) error {
	ctx, _, stop := cli.Interrupts(parent)
	defer stop()
	var line statusLine
	line.set("connecting")
	var found []findingView
	var sum *v1.CheckStoreSummary
	step := ""
	err := a.WithCluster(func(cc v1.ClusterServiceClient) error {
		p := a.StartProgress(show, 500*time.Millisecond, 200*time.Millisecond, line.get)
		defer p.End()
		stream, err := cc.CheckStore(ctx, req)
		if err != nil {
			return err
		}
		return cli.EachOf(stream, func(resp *v1.CheckStoreResponse) error {
			if resp.GetStep() != "" {
				step = resp.GetStep()
			}
			msg := step
			if resp.GetToCheck() > 0 {
				msg += fmt.Sprintf(": %s of %s buckets", text.Count(int64(resp.GetChecked())), text.Count(int64(resp.GetToCheck())))
			}
			line.set(msg)
			found = append(found, cli.Map(resp.GetFindings(), viewFinding)...)
			sum = resp.GetSummary()
			return nil
		})
	})
	if err != nil {
		return err
	}
	if err := printChecked(a, found, sum); err != nil {
		return err
	}
	if !sum.GetOk() {
		return &cli.ExitError{Code: cli.ExitFailed}
	}
	return nil
}

func printChecked(a *cli.App, found []findingView, sum *v1.CheckStoreSummary) error {
	if a.JSON() {
		return a.PrintJSON(map[string]any{
			"ok": sum.GetOk(), "buckets": sum.GetBuckets(), "replica_sets": sum.GetReplicaSets(), "members": sum.GetMembers(),
			"rows": sum.GetRows(), "bytes": sum.GetBytes(), "seconds": sum.GetTook().AsDuration().Seconds(), "findings": append([]findingView{}, found...),
		})
	}
	for _, f := range found {
		var where []string
		for _, w := range []struct{ what, value string }{{"replica set", f.ReplicaSet}, {"member", f.Member}, {"bucket", cli.Printable(f.Buckets, 60)}} {
			if w.value != "" {
				where = append(where, w.what+" "+w.value)
			}
		}
		fmt.Fprintf(a.Stdout, "%s %s: %s: %s\n", f.Severity, f.Kind, strings.Join(where, ", "), cli.Printable(f.Text, 500))
		if f.Repair != "" {
			fmt.Fprintf(a.Stdout, "    %s\n", f.Repair)
		}
	}
	verdict := "no problems found"
	if !sum.GetOk() {
		verdict = "PROBLEMS FOUND"
	}
	_, err := fmt.Fprintf(a.Stdout, "%s: checked %s on %s with %s, %s, %s, in %s\n", verdict, text.Plural(int64(sum.GetBuckets()), "bucket"),
		text.Plural(int64(sum.GetReplicaSets()), "replica set"), text.Plural(int64(sum.GetMembers()), "member"), text.Plural(int64(sum.GetRows()), "row"),
		cli.BytesText(sum.GetBytes()), text.Duration(sum.GetTook().AsDuration()))
	return err
}
