package worker

import (
	"bytes"
	"cmp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

func TestTokensRequest_isWhatTheGeneratedCodeReads(t *testing.T) {
	request := &tokensRequest{
		prefix: wire.AppendQueuePrefix(nil, "default", "emails"),
		acks:   []ack{{token: []byte("one")}, {token: bytes.Repeat([]byte("x"), 300)}},
	}
	want := &v1.CompleteTasksRequest{Namespace: "default", Queue: "emails", LeaseTokens: [][]byte{request.acks[0].token, request.acks[1].token}}
	got := new(v1.CompleteTasksRequest)
	if err := proto.Unmarshal(request.AppendWire(nil), got); err != nil || !proto.Equal(got, want) {
		t.Errorf("encoded %v (%v), want %v", got, err, want)
	}
	require.Len(t, request.AppendWire(nil), request.WireSize())
	released := new(v1.ReleaseTasksRequest)
	if err := proto.Unmarshal(request.AppendWire(nil), released); err != nil || len(released.LeaseTokens) != 2 || released.Queue != "emails" {
		t.Errorf("as a release: %v (%v)", released, err)
	}
}

func BenchmarkWire_complete(b *testing.B) {
	const n = 100
	token := make([]byte, 32)
	tokens := &tokensRequest{acks: slices.Repeat([]ack{{token: token}}, n)}
	generated := &v1.CompleteTasksRequest{LeaseTokens: slices.Repeat([][]byte{token}, n)}
	completed := bytes.Repeat([]byte{0x0a, 0}, n) // empty results
	buf := make([]byte, 0, 1<<16)
	byHand := func() error {
		tokens.AppendWire(buf[:0:tokens.WireSize()])
		return (&wire.ItemsResponse{Want: n}).DecodeWire(completed)
	}
	byGenerated := func() error {
		_, err := proto.MarshalOptions{}.MarshalAppend(buf, generated)
		return cmp.Or(err, proto.Unmarshal(completed, &v1.CompleteTasksResponse{}))
	}
	b.Run("hand", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if err := byHand(); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("generated", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if err := byGenerated(); err != nil {
				b.Fatal(err)
			}
		}
	})
}
