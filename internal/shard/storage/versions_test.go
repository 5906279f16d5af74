package storage

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// versioned is a registry with a function whose arguments begin with their version, which is 1.
func versioned() *Registry {
	reg := NewRegistry()
	reg.RegisterVersioned("note", func(tx *Tx, args []byte) ([]byte, error) {
		return nil, tx.Put(FirstUserSpace, 0, []byte("note"), args[1:])
	}, func(args []byte) error {
		if !bytes.HasPrefix(args, []byte{1}) {
			return errors.New("another version")
		}
		return nil
	})
	return reg
}

func TestWrite_inAVersionThatIsNotKnownIsRefusedAndNotLogged(t *testing.T) {
	ctx, dir := testContext(t), t.TempDir()
	s := mustOpen(t, dir, versioned())
	if err := s.Bootstrap(ctx); err != nil {
		t.Fatal(err)
	}
	for _, args := range []string{"", "\x02new", "nonsense"} {
		if _, err := s.Write(ctx, 1, "note", []byte(args)); !errors.Is(err, shard.InvalidArguments) || !strings.Contains(err.Error(), "another version") {
			t.Errorf("arguments %q: %v", args, err)
		}
	}
	if _, err := s.Write(ctx, 1, "note", []byte("\x01new")); err != nil {
		t.Errorf("the next call: %v", err)
	}
	if err := s.Close(ctx); err != nil {
		t.Fatal(err)
	}
	mustOpen(t, dir, versioned())
}

// TestApply_stopsAtWhatOnlyAnotherVersionKnows: a member that went on without such a command would have other
// rows than those that know it.
func TestApply_stopsAtWhatOnlyAnotherVersionKnows(t *testing.T) {
	longer := func(b []byte) []byte { return append(b, 1) }
	pin := step{kind: shard.EventPin, items: []stepItem{{bucket: 1}}}
	later := step{kind: 200, items: pin.items}
	for name, cmd := range map[string]engine.Command{
		"a function":                     {Function: "later", Bucket: 1},
		"a version":                      {Function: "note", Bucket: 1, Args: []byte("\x02new")},
		"a system function":              {Function: "_later"},
		"ranges":                         {Function: fnBootstrap, Args: longer(appendRange(nil, 1, 2, shard.Active))},
		"a state":                        {Function: fnSetState, Args: []byte{0, 0, 0, 1, 200}},
		"an event":                       {Function: fnStep, Args: later.encode()},
		"a step that says more":          {Function: fnStep, Args: longer(pin.encode())},
		"a chunk":                        {Function: fnChunk, Args: chunkArgs(1, 1, 0, []byte{2})},
		"metadata that says more":        {Function: fnMetadata, Args: longer(appendText(appendText(nil, metaLock), "1"))},
		"an order to split":              {Function: fnSplitPhase, Args: []byte{byte(splitFinish) + 1, testBuckets}},
		"an order to split, saying more": {Function: fnSplitPhase, Args: []byte{byte(splitHold), testBuckets, 1}},
		"a step of a split":              {Function: fnSplitStep, Args: longer(splitStep{first: 1, buckets: 1, rows: 1, bytes: 1}.encode())},
	} {
		t.Run(name, func(t *testing.T) {
			s := bootstrapped(t, versioned())
			_, err := wait(testContext(t), func(done func([]byte, error)) { s.eng.Propose(cmd, done) })
			if !errors.Is(err, shard.StoreFailed) || !strings.Contains(err.Error(), fmt.Sprintf("%q", cmd.Function)) ||
				!strings.Contains(err.Error(), "start the version that wrote it, or a newer one") {
				t.Errorf("the command: %v", err)
			}
			if st := s.Status().State; st != engine.Failed {
				t.Errorf("the member is %v", st)
			}
		})
	}
}

func TestReceive_aChunkThatCannotBeReadIsRefusedAndNotLogged(t *testing.T) {
	c := newCluster(t, 4, false, "a", "b")
	b := c.set("b")
	req := c.set("a").message(v1.TransferKind_TRANSFER_KIND_CHUNK, "b")
	for _, chunk := range [][]byte{nil, {2}, {0, 4, 1, 'k'}, {0, replacesNothing}, {0, replacesRow, rowGone, 1, 'k'},
		{1, replacesNothing, rowThere, 1, 'k', 4, 0, 0, 0, 0}, {1, rowGone, 1, 'k'}, {0, rowThere, 1, 'k', 3, 0, 0, 0}} {
		req.Items = []*v1.TransferRequest_Item{{Bucket: 2, Transfer: 1, Rows: chunk}}
		resp, err := b.Receive(testContext(t), req)
		if err != nil {
			t.Fatal(err)
		}
		if code := resp.GetReplies()[0].GetError().GetCode(); shard.Code(code) != shard.BucketReceiveData {
			t.Errorf("chunk %x: %v", chunk, resp)
		}
	}
	if st := b.Status().State; st != engine.Master {
		t.Errorf("the member is %v", st)
	}
}
