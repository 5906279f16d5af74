package queuecmd

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

func newQueueRepairCommand(a *cli.App) *cobra.Command {
	var partition int32
	var fix bool
	c := &cobra.Command{
		Use:   "repair QUEUE",
		Short: "Find and fix damaged rows in a queue",
		Long: `Show why partitions of a queue are out of service, and which of their rows cannot
be read or contradict each other. Without --fix, nothing is changed.

--fix pauses one partition at a time, applies the remedies, and puts it back in
service. It deletes no task: those in doubt are set aside as dead tasks. If it is
interrupted, run it again.

The command needs the admin right. It exits with code 1 if problems remain.`,
		Example: `  switchyard queue repair thumbnails
  switchyard queue repair thumbnails --partition 2 --fix`,
		Args: cli.ExactArgs("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			req := &v1.RepairQueueRequest{Namespace: a.Namespace, Queue: args[0], Fix: fix}
			if c.Flags().Changed("partition") {
				req.Partition = &partition
			}
			return repair(a, c, req)
		},
	}
	c.Flags().Int32Var(&partition, "partition", 0, "only partition `N`, instead of all partitions and sticky queues")
	c.Flags().BoolVar(&fix, "fix", false, "apply the remedies and put the partitions back in service")
	return c
}

func repair(a *cli.App, c *cobra.Command, req *v1.RepairQueueRequest) error {
	ctx, _, stop := cli.Interrupts(c.Context())
	defer stop()
	var views []repairView
	ok := true
	err := a.WithCluster(func(cc v1.ClusterServiceClient) error {
		stream, err := cc.RepairQueue(ctx, req)
		if err != nil {
			return err
		}
		return cli.EachOf(stream, func(resp *v1.RepairQueueResponse) error {
			v := viewRepair(resp.GetReport())
			ok = ok && (v.Fixed || v.FindingCount == 0 && !v.OutOfService)
			if a.JSON() {
				views = append(views, v)
				return nil
			}
			_, err := fmt.Fprint(a.Stdout, v.text())
			return err
		})
	})
	// What was fixed is printed even if a later partition has failed.
	if len(views) > 0 {
		err = cmp.Or(err, a.PrintJSON(map[string]any{"ok": ok && err == nil, "partitions": views}))
	}
	switch {
	case err != nil || ok:
		return err
	case req.GetFix():
		return cli.Exitf(cli.ExitFailed, "some problems could not be fixed")
	}
	return cli.Exitf(cli.ExitFailed, "the queue needs repair; run this command again with --fix")
}

type repairView struct {
	Partition     int32        `json:"partition"`
	StickyWorker  string       `json:"sticky_worker,omitempty"`
	Failure       string       `json:"failure,omitempty"`
	OutOfService  bool         `json:"out_of_service"`
	Rows          int64        `json:"rows"`
	CountsChecked bool         `json:"counts_checked"`
	Fixed         bool         `json:"fixed"`
	FindingCount  int64        `json:"finding_count"`
	Findings      []damageView `json:"findings"`
}

type damageView struct {
	Space   string `json:"space"`
	Key     string `json:"key"`
	Value   string `json:"value"`
	Problem string `json:"problem"`
	Remedy  string `json:"remedy"`
}

func viewRepair(r *v1.RepairReport) repairView {
	v := repairView{r.GetPartition(), r.GetStickyWorker(), r.GetFailure(), r.GetOutOfService(), r.GetRows(), r.GetCountsChecked(),
		r.GetFixed(), r.GetFindingCount(), []damageView{}}
	for _, f := range r.GetFindings() {
		v.Findings = append(v.Findings, damageView{f.GetSpace(), hex.EncodeToString(f.GetKey()), hex.EncodeToString(f.GetValue()), f.GetProblem(), f.GetRemedy()})
	}
	return v
}

func (v *repairView) text() string {
	name, state := fmt.Sprint("partition ", v.Partition), ""
	if v.StickyWorker != "" {
		name = "sticky queue of " + cli.Printable(v.StickyWorker, 80)
	}
	switch {
	case v.Fixed && v.FindingCount > 0:
		state = "; fixed and in service"
	case v.Fixed:
		state = "; in service"
	case v.OutOfService:
		state = "; out of service"
	case !v.CountsChecked && v.FindingCount == 0:
		state = "; counts not checked, because it is in use"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s, %s%s\n", name, text.Plural(v.Rows, "row"), text.Plural(v.FindingCount, "finding"), state)
	if v.Failure != "" && !v.Fixed {
		fmt.Fprintf(&b, "  %s\n", cli.Printable(v.Failure, 400))
	}
	for _, f := range v.Findings {
		fmt.Fprintf(&b, "  %s %s: %s\n    remedy: %s\n", f.Space, f.Key, f.Problem, f.Remedy)
	}
	if more := v.FindingCount - int64(len(v.Findings)); more > 0 {
		fmt.Fprintf(&b, "  and %s more\n", text.Count(more))
	}
	return b.String()
}
