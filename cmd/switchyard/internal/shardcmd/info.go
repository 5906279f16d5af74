package shardcmd

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

type alertView struct {
	Level      string `json:"level"`
	Code       string `json:"code"`
	ReplicaSet string `json:"replica_set,omitempty"`
	Text       string `json:"text"`
}

type replicaView struct {
	Node    string `json:"node"`
	Address string `json:"address"`
	Zone    string `json:"zone,omitempty"`
	State   string `json:"state"`
	Voter   *bool  `json:"voter,omitempty"`
	Applied uint64 `json:"applied"`
	Lag     uint64 `json:"lag"`
	Error   string `json:"error,omitempty"`
	Warning string `json:"warning,omitempty"`

	Rebuild *rebuildView `json:"rebuild,omitempty"`
}

type moveView struct {
	Bucket      uint32  `json:"bucket"`
	Destination string  `json:"destination"`
	Transfer    uint64  `json:"transfer"`
	Phase       string  `json:"phase,omitempty"`
	Rows        uint64  `json:"rows"`
	Bytes       uint64  `json:"bytes"`
	Age         float64 `json:"age_seconds"`
	Error       string  `json:"error,omitempty"`
}

type setView struct {
	Name         string            `json:"name"`
	Bootstrapped bool              `json:"bootstrapped"`
	Master       string            `json:"master,omitempty"`
	Weight       float64           `json:"weight"`
	Locked       bool              `json:"locked"`
	Shared       bool              `json:"shared,omitempty"`
	Owned        uint32            `json:"owned"`
	Target       *uint32           `json:"target,omitempty"`
	Perfect      *uint32           `json:"perfect,omitempty"` // the former name of target
	Buckets      map[string]uint32 `json:"buckets"`
	StateBytes   int64             `json:"state_bytes"`
	Members      []replicaView     `json:"members"`
	Moves        []moveView        `json:"moves"`
}

func viewSet(s *v1.ReplicaSetStatus) setView {
	v := setView{
		Name: s.GetName(), Bootstrapped: s.GetBootstrapped(), Master: s.GetMaster(), Weight: s.GetWeight(), Locked: s.GetLocked(),
		Shared: s.GetShared(), Target: s.Target, Perfect: s.Target, Buckets: s.GetBuckets(), StateBytes: s.GetStateBytes(), Members: []replicaView{},
		Moves: cli.Map(s.GetMoves(), viewMove),
	}
	for state, n := range s.GetBuckets() {
		if owns(state) {
			v.Owned += n
		}
	}
	for _, m := range s.GetMembers() {
		v.Members = append(v.Members, replicaView{m.GetId(), m.GetAddress(), m.GetZone(), m.GetState(), m.Voter, m.GetApplied(), m.GetLag(), m.GetError(), m.GetWarning(), viewRebuild(m.GetRebuild())})
	}
	return v
}

func viewMove(m *v1.BucketMove) moveView {
	return moveView{m.GetBucket(), m.GetDestination(), m.GetTransfer(), m.GetPhase(), m.GetRows(), m.GetBytes(), m.GetAge().AsDuration().Seconds(), m.GetError()}
}

// owns reports whether a replica set owns the buckets that it has in a state.
func owns(state string) bool {
	return state == "ACTIVE" || state == "PINNED" || state == "READONLY" || state == "SENDING"
}

func newShardInfoCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "info",
		Short: "Show the health of the store",
		Long: `Show the current health of the store, as reported by all members:

  green    everything works
  yellow   something needs attention
  orange   something does not work, or one more failure would be too many
  red      some buckets are unavailable

FLUSHED is the compressed size of the rows in table files, or "-" if there are
none yet. It leaves out recent writes, which are in the log and in memory.
To count all rows, run: switchyard shard check`,
		Example: `  switchyard shard info
  switchyard shard info -o json | jq -r .level`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			resp, err := a.Cluster().DescribeStore(c.Context(), &v1.DescribeStoreRequest{})
			if err != nil {
				return err
			}
			return printStore(a, resp)
		},
	}
}

func printStore(a *cli.App, resp *v1.DescribeStoreResponse) error {
	if a.JSON() {
		alerts, sets := []alertView{}, cli.Map(resp.GetReplicaSets(), viewSet)
		for _, x := range resp.GetAlerts() {
			alerts = append(alerts, alertView{x.GetLevel(), x.GetCode(), x.GetReplicaSet(), x.GetText()})
		}
		return a.PrintJSON(map[string]any{
			"level": resp.GetLevel(), "cluster_id": resp.GetClusterId(), "bucket_count": resp.GetBucketCount(),
			"buckets":      map[string]uint32{"read_write": resp.GetReadWrite(), "read_only": resp.GetReadOnly(), "unreachable": resp.GetUnreachable(), "unknown": resp.GetUnknown()},
			"replica_sets": sets, "alerts": alerts,
		})
	}
	t := a.NewTable()
	t.Field("Cluster", resp.GetClusterId())
	t.Field("Status", resp.GetLevel())
	parts := []string{text.Count(int64(resp.GetReadWrite())) + " read-write"}
	for _, p := range []struct {
		n    uint32
		what string
	}{{resp.GetReadOnly(), "read-only"}, {resp.GetUnreachable(), "unreachable"}, {resp.GetUnknown(), "unknown"}} {
		if p.n > 0 {
			parts = append(parts, text.Count(int64(p.n))+" "+p.what)
		}
	}
	t.Field("Buckets", fmt.Sprintf("%s: %s", text.Count(int64(resp.GetBucketCount())), strings.Join(parts, ", ")))
	if err := t.Flush(); err != nil {
		return err
	}
	fmt.Fprintln(a.Stdout)
	t = a.NewTable("REPLICA SET", "MASTER", "MEMBERS", "WEIGHT", "BUCKETS", "TARGET", "MOVING", "FLUSHED", "")
	for _, s := range resp.GetReplicaSets() {
		t.Row(setRow(viewSet(s))...)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if err := printRebuilds(a, resp.GetReplicaSets()); err != nil {
		return err
	}
	for i, x := range resp.GetAlerts() {
		if i == 0 {
			fmt.Fprintln(a.Stdout)
		}
		where := ""
		if x.GetReplicaSet() != "" {
			where = " " + x.GetReplicaSet() + ":"
		}
		fmt.Fprintf(a.Stdout, "%s%s %s (%s)\n", x.GetLevel(), where, cli.Printable(x.GetText(), 400), x.GetCode())
	}
	return nil
}

func setRow(v setView) []string {
	up, members := 0, 0
	for _, m := range v.Members {
		if m.State == "master" || m.State == "replica" {
			up++
		}
		// Once there is a group, a node outside it was removed, or has yet to be added.
		if m.State != "none" || v.Master == "" {
			members++
		}
	}
	target := "-"
	if v.Target != nil {
		target = text.Count(int64(*v.Target))
	}
	moving := v.Buckets["SENDING"] + v.Buckets["RECEIVING"]
	moving = max(moving, uint32(len(v.Moves)))
	// "0 B" would suggest that there are no rows.
	flushed := "-"
	if v.StateBytes > 0 {
		flushed = cli.BytesText(uint64(v.StateBytes))
	}
	var notes []string
	// A member that does not answer may be the one with the data.
	if !v.Bootstrapped && !slices.ContainsFunc(v.Members, func(m replicaView) bool { return m.Error != "" }) {
		notes = append(notes, "not part of the store")
	}
	if v.Shared {
		notes = append(notes, "in PostgreSQL")
	}
	if v.Locked {
		notes = append(notes, "locked")
	}
	for _, state := range []string{"PINNED", "READONLY"} {
		if n := v.Buckets[state]; n > 0 {
			notes = append(notes, fmt.Sprintf("%d %s", n, strings.ToLower(state)))
		}
	}
	return []string{
		v.Name, cli.OrDash(v.Master), fmt.Sprintf("%d/%d", up, members), weightText(v.Weight), text.Count(int64(v.Owned)), target,
		text.Count(int64(moving)), flushed, strings.Join(notes, ", "),
	}
}

func weightText(w float64) string { return strconv.FormatFloat(w, 'g', -1, 64) }
