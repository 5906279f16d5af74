package switchyard

import (
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// BenchmarkWire compares the hand-written codecs with generated code, on messages of 100 tasks. It favours the generated
// code, whose results the SDK would still have to convert to its own types.
func BenchmarkWire(b *testing.B) {
	const n, id = 100, "01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10"
	now, token := timestamppb.Now(), make([]byte, 32)
	poll, complete, tokens := &v1.PollTasksResponse{ServerTime: now}, &v1.CompleteTasksRequest{}, &tokensRequest{}
	var added, completed []byte
	for range n {
		poll.Tasks = append(poll.Tasks, &v1.LeasedTask{
			Id: id, Kind: "mail", Payload: make([]byte, 256), Attempt: 1, MaxAttempts: 25, AddedAt: now, LeaseDeadline: now, LeaseToken: token,
		})
		complete.LeaseTokens = append(complete.LeaseTokens, token)
		tokens.acks = append(tokens.acks, ack{token: token})
		added = appendString(added, 1, string(appendString(nil, 1, id)))
		completed = append(completed, 0x0a, 0) // an empty result
	}
	polled, buf := marshal(b, poll), make([]byte, 0, 1<<16)
	calls := []*addCall{{outcomes: make([]addOutcome, n)}}
	run := func(name string, fn func() error) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if err := fn(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
	run("added/hand", func() error { return (&addResponse{calls}).decodeWire(added) })
	run("added/generated", func() error { return proto.Unmarshal(added, &v1.AddTasksResponse{}) })
	run("poll/hand", func() error { return (&pollResponse{}).decodeWire(polled) })
	run("poll/generated", func() error { return proto.Unmarshal(polled, &v1.PollTasksResponse{}) })
	run("complete/hand", func() error {
		tokens.appendWire(buf[:0:tokens.wireSize()])
		return (&itemsResponse{want: n}).decodeWire(completed)
	})
	run("complete/generated", func() error {
		if _, err := (proto.MarshalOptions{}).MarshalAppend(buf, complete); err != nil {
			return err
		}
		return proto.Unmarshal(completed, &v1.CompleteTasksResponse{})
	})
}
