package storage

import (
	"fmt"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/test/baseline"
)

// The samples never change, since the baseline has their bytes. A new field gets a new sample.
func TestBaseline_ofTheRowsAndCommandsOfTheStore(t *testing.T) {
	taken := shard.Progress{Chunks: 11, Rows: 12, Sum: 13}
	_, envelope := Envelope{Function: "function", Args: []byte("args"), BucketArgs: []byte("own"), RequestID: "request", Hash: 21, Identity: []byte("who")}.Encode()
	command := engine.Command{Function: "function", Bucket: 31, View: 1, Time: time.Unix(32, 33)}
	samples := map[string][]byte{
		"key":          appendKey(nil, 41, SpaceKV, []byte("key")),
		"range":        appendRange(nil, 42, 43, shard.Active),
		"chunk":        chunkArgs(44, 45, 46, []byte("chunk")),
		"envelope":     envelope,
		"map call":     (&Map{Function: "function", Args: []byte("args"), Count: 51, Buckets: []shard.BucketID{2, 3}, BucketArgs: map[uint32][]byte{3: []byte("own")}}).encode(),
		"split state":  (&splitState{phase: splitting, count: 52, view: 3}).encode(),
		"split cursor": (&splitCursor{done: true, key: []byte("key"), seen: 53, moved: 54, bytes: 55, misplaced: 56}).encode(),
		"split step":   splitStep{first: 61, buckets: 62, rows: 63, bytes: 64}.encode(),
		"head":         engine.AppendHead(nil, &command),
	}
	command.Label = []byte("label")
	samples["head with a label"] = engine.AppendHead(nil, &command)
	for state := shard.State(0); state.Valid(); state++ {
		samples["bucket "+state.String()] = appendRow(nil, shard.Row{State: state, ReadOnly: true, Transfer: 14, Taken: taken, Peer: "peer"})
	}
	for name, kind := range map[string]shard.EventKind{
		"sent": shard.EventSent, "activate": shard.EventActivate, "take back": shard.EventTakeBack, "drop": shard.EventDrop,
		"collect": shard.EventCollect, "deleted": shard.EventDeleted, "forget": shard.EventForget,
	} {
		samples["step "+name] = (&step{kind: kind, peer: "peer", items: []stepItem{{bucket: 15, transfer: 16, readOnly: true, taken: taken}}}).encode()
	}
	var lines []string
	for name, sample := range samples {
		lines = append(lines, fmt.Sprintf("%s: %x", name, sample))
	}
	for _, name := range systemFunctions {
		lines = append(lines, "function "+name)
	}
	baseline.Check(t, "store", lines)
}
