package fanout

import (
	"context"
	"math/rand/v2"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// The calls of CallService: which partition each goes to.

// Call hands a request to a worker and waits for its answer; see CallService.
func (q *Queues) Call(ctx context.Context, req *v1.CallRequest) (*v1.CallResponse, error) {
	var resp *v1.CallResponse
	err := q.withCounts(ctx, req.GetNamespace(), req.GetQueue(), true, func(_ *queueEntry, k *known) error {
		id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: rand.Int32N(k.counts.GetWrite())}
		return q.CallAt(ctx, id, func(peer v1.MatchingServiceServer) error {
			r, err := peer.PartitionCall(ctx, &v1.PartitionCallRequest{Header: &v1.PartitionHeader{Partition: id.Number, Counts: k.header}, Request: req})
			resp = r.GetResponse()
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// PollCalls waits for calls; see CallService.
func (q *Queues) PollCalls(ctx context.Context, req *v1.PollCallsRequest) (*v1.PollCallsResponse, error) {
	var resp *v1.PollCallsResponse
	wait := newPollWait(req.GetWait().AsDuration())
	err := q.withCounts(ctx, req.GetNamespace(), req.GetQueue(), !req.GetQueueMustExist(), func(e *queueEntry, k *known) error {
		n := e.callPolls.begin(k.counts.GetRead())
		defer e.callPolls.end(n, routing.Head{})
		id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: n}
		return q.callOwner(ctx, id, func(peer v1.MatchingServiceServer) error {
			if left, again := wait.next(); again {
				req = proto.CloneOf(req)
				req.Wait = durationpb.New(left)
			}
			r, err := peer.PartitionPollCalls(ctx, &v1.PartitionPollCallsRequest{Header: &v1.PartitionHeader{Partition: n, Counts: k.header}, Request: req})
			resp = r.GetResponse()
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// AnswerCalls returns answers to callers; see CallService.
func (q *Queues) AnswerCalls(ctx context.Context, req *v1.AnswerCallsRequest) (*v1.AnswerCallsResponse, error) {
	resp := &v1.AnswerCallsResponse{Results: make([]*v1.ItemResult, len(req.GetAnswers()))}
	groups := map[int32][]int{}
	for i, a := range req.GetAnswers() {
		n, _, ok := routing.ParseCallToken(a.GetCallToken())
		if !ok {
			resp.Results[i] = &v1.ItemResult{Error: reason.Item(apierr.ErrInvalidCallToken)}
			continue
		}
		groups[n] = append(groups[n], i)
	}
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue()}
	err := split(groups, resp.Results, func(n int32, items []int) (results []*v1.ItemResult, err error) {
		part := &v1.AnswerCallsRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Identity: req.GetIdentity(), Answers: pick(req.GetAnswers(), items)}
		err = q.callOwner(ctx, id.Sibling(n), func(peer v1.MatchingServiceServer) error {
			r, err := peer.PartitionAnswerCalls(ctx, &v1.PartitionAnswerCallsRequest{Header: &v1.PartitionHeader{Partition: n}, Request: part})
			results = r.GetResponse().GetResults()
			return err
		})
		return results, err
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// CallAt is at for calls: they are tried again only when it is sure that no worker has
// them.
func (q *Queues) CallAt(ctx context.Context, id routing.Partition, fn func(v1.MatchingServiceServer) error) (err error) {
	call := pace.Call{Retrier: q.ownerRetrier}
	defer func() { call.End(err) }()
	for {
		peer, _, err := q.peers.Owner(id)
		if err == nil {
			if err = fn(peer); reason.Of(err) != reason.PartitionMoved {
				return err
			}
		}
		if !call.Again(ctx, err) {
			return err
		}
	}
}
