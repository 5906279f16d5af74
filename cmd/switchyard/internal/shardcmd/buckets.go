package shardcmd

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

type placeView struct {
	First      uint32 `json:"first"`
	Last       uint32 `json:"last"`
	ReplicaSet string `json:"replica_set"`
	State      string `json:"state"`
	Peer       string `json:"peer,omitempty"`
	Transfer   uint64 `json:"transfer,omitempty"`
}

func newShardBucketsCommand(a *cli.App) *cobra.Command {
	var asMap bool
	var set, state string
	var width int
	c := &cobra.Command{
		Use:   "buckets [BUCKETS]",
		Short: "List buckets with their locations and states",
		Long: `List where buckets are and their states. Adjacent buckets with the same state
share a line. A moving bucket is listed for both its source and its destination.
JSON output also has the transfer numbers.

--map draws one character per bucket: the letter of its replica set, in upper
case if the bucket is writable and in lower case if it is read-only; "*" if it
is pinned, ">" if it is moving, "." if no replica set has it, "!" if two have
it.`,
		Example: `  switchyard shard buckets
  switchyard shard buckets --map
  switchyard shard buckets 1-100 --set store-1 --state PINNED`,
		Args: cli.OptionalArg("BUCKETS"),
		RunE: func(c *cobra.Command, args []string) error {
			req := &v1.DescribeBucketsRequest{}
			if len(args) == 1 {
				spans, err := parseBuckets(c, args[0])
				if err != nil {
					return err
				}
				req.Buckets = spans
			}
			if width < 10 || width > 1000 {
				return cli.UsageOf(c, fmt.Errorf("--width is 10 to 1000, not %d", width))
			}
			resp, err := a.Cluster().DescribeBuckets(c.Context(), req)
			if err != nil {
				return err
			}
			for _, s := range resp.GetSilent() {
				fmt.Fprintf(a.Stderr, "Replica set %s is unreachable; its buckets are not listed.\n", s)
			}
			if asMap {
				return printBucketMap(a, resp, req.GetBuckets(), width)
			}
			return printPlaces(a, resp, set, strings.ToUpper(state))
		},
	}
	f := c.Flags()
	f.BoolVar(&asMap, "map", false, "draw a map with one character per bucket")
	f.StringVar(&set, "set", "", "only buckets of this replica `SET`")
	f.StringVar(&state, "state", "", "only buckets in this `STATE`")
	f.IntVar(&width, "width", 100, "buckets per line of the map")
	return c
}

func printPlaces(a *cli.App, resp *v1.DescribeBucketsResponse, set, state string) error {
	places := []placeView{}
	for _, p := range resp.GetPlaces() {
		if (set == "" || p.GetReplicaSet() == set) && (state == "" || p.GetState() == state) {
			places = append(places, placeView{p.GetFirst(), p.GetLast(), p.GetReplicaSet(), p.GetState(), p.GetPeer(), p.GetTransfer()})
		}
	}
	if a.JSON() {
		return a.PrintJSON(map[string]any{"bucket_count": resp.GetBucketCount(), "places": places, "silent": append([]string{}, resp.GetSilent()...)})
	}
	t := a.NewTable("BUCKETS", "COUNT", "REPLICA SET", "STATE", "PEER")
	for _, p := range alike(places) {
		t.Row(cli.RangeText(p.First, p.Last), text.Count(int64(p.Last-p.First+1)), p.ReplicaSet, p.State, cli.OrDash(p.Peer))
	}
	return t.Flush()
}

// alike merges adjacent ranges that differ only in their transfer numbers.
func alike(places []placeView) (out []placeView) {
	last := map[string]int{} // of each set
	for _, p := range places {
		if i, ok := last[p.ReplicaSet]; ok && out[i].Last == p.First-1 && out[i].State == p.State && out[i].Peer == p.Peer {
			out[i].Last = p.Last
			continue
		}
		last[p.ReplicaSet] = len(out)
		out = append(out, p)
	}
	return out
}

// bucketMap draws buckets first to last.
func bucketMap(resp *v1.DescribeBucketsResponse) (cells []byte, letters map[string]byte) {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
	var sets []string
	for _, p := range resp.GetPlaces() {
		if !slices.Contains(sets, p.GetReplicaSet()) {
			sets = append(sets, p.GetReplicaSet())
		}
	}
	slices.Sort(sets)
	letters = map[string]byte{}
	for i, s := range sets {
		letters[s] = alphabet[i%len(alphabet)]
	}
	cells = []byte(strings.Repeat(".", int(resp.GetBucketCount())+1))
	owned := make([]bool, len(cells))
	for _, p := range resp.GetPlaces() {
		for b := p.GetFirst(); b <= p.GetLast() && int(b) < len(cells); b++ {
			switch {
			case !owns(p.GetState()):
				if p.GetState() == "RECEIVING" && !owned[b] {
					cells[b] = '>'
				}
				continue
			case owned[b]:
				cells[b] = '!'
			case p.GetState() == "PINNED":
				cells[b] = '*'
			case p.GetState() == "SENDING" || p.GetPeer() != "":
				cells[b] = '>'
			case p.GetState() == "READONLY":
				cells[b] = letters[p.GetReplicaSet()] + 'a' - 'A'
			default:
				cells[b] = letters[p.GetReplicaSet()]
			}
			owned[b] = true
		}
	}
	return cells, letters
}

func printBucketMap(a *cli.App, resp *v1.DescribeBucketsResponse, spans []*v1.BucketSpan, width int) error {
	cells, letters := bucketMap(resp)
	if len(spans) == 0 {
		spans = []*v1.BucketSpan{{First: 1, Last: resp.GetBucketCount()}}
	}
	if a.JSON() {
		lines := map[string]string{}
		for _, s := range spans {
			lines[cli.RangeText(s.GetFirst(), s.GetLast())] = string(cells[s.GetFirst() : s.GetLast()+1])
		}
		names := map[string]string{}
		for set, l := range letters {
			names[string(l)] = set
		}
		return a.PrintJSON(map[string]any{"bucket_count": resp.GetBucketCount(), "letters": names, "map": lines})
	}
	digits := len(fmt.Sprint(resp.GetBucketCount()))
	for _, s := range spans {
		for b := s.GetFirst(); b <= s.GetLast(); b += uint32(width) {
			end := min(b+uint32(width), s.GetLast()+1)
			fmt.Fprintf(a.Stdout, "%*d  %s\n", digits, b, cells[b:end])
		}
	}
	fmt.Fprintln(a.Stdout)
	for _, set := range slices.Sorted(maps.Keys(letters)) {
		fmt.Fprintf(a.Stdout, "%c  %s\n", letters[set], set)
	}
	return nil
}
