package calls

import (
	"context"
	crand "crypto/rand"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Service serves all partitions of a node.
type Service struct {
	*background.Node
	table    callTable
	maxPolls int
	refused  func(id routing.Partition, worker string) error
}

// New returns the service of a node. refused returns an error for a worker that must not poll.
func New(n *background.Node, limits partition.Limits, refused func(id routing.Partition, worker string) error) *Service {
	return &Service{Node: n, table: callTable{pollBytes: limits.PollBytes}, maxPolls: limits.WaitingPolls, refused: refused}
}

// neighbourCallPause is how long a poll for calls waits after its parent could not be reached.
const neighbourCallPause = 100 * time.Millisecond

const (
	// DefaultCallTimeout applies to calls without a timeout.
	DefaultCallTimeout = 10 * time.Second
	// maxWaitingCalls is the most calls that wait for a poll at one partition.
	maxWaitingCalls = 10_000
	// forwardTime is how much longer than its wait a forwarded poll may take, and bounds the return of its calls.
	forwardTime = 5 * time.Second
	// callMargin is how much earlier a call ends where it was forwarded to, so that
	// it says itself why.
	callMargin = 20 * time.Millisecond
)

// callHere checks a call's header.
func (svc *Service) callHere(h *v1.PartitionHeader, namespace, queue string) (routing.Partition, error) {
	id, err := background.PartitionOf(h, namespace, queue)
	if err != nil {
		return id, err
	}
	if id.Sticky != "" {
		return id, reason.New(codes.InvalidArgument, reason.InvalidPartition, nil, "a sticky queue does not accept calls; send the call to the queue itself")
	}
	if err := background.CheckOrigin(h, id); err != nil {
		return id, err
	}
	if !svc.Owns(id) {
		return id, background.ErrNotOwned
	}
	return id, nil
}

func (svc *Service) PartitionCall(ctx context.Context, preq *v1.PartitionCallRequest) (*v1.PartitionCallResponse, error) {
	req := preq.GetRequest()
	id, err := svc.callHere(preq.GetHeader(), req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	timeout := req.GetTimeout().AsDuration()
	if timeout <= 0 {
		timeout = DefaultCallTimeout
	}
	deadline := time.Now().Add(timeout)
	for {
		answer, err := svc.callOnce(ctx, id, req, deadline)
		if err != errCallAgain {
			return answer, err
		}
	}
}

func (svc *Service) callOnce(ctx context.Context, id routing.Partition, req *v1.CallRequest, deadline time.Time) (*v1.PartitionCallResponse, error) {
	c := &waitingCall{queue: id.Queue, request: req, size: proto.Size(req), deadline: deadline, done: make(chan struct{})}
	if _, err := crand.Read(c.id[:]); err != nil {
		return nil, reason.New(codes.Internal, reason.Internal, nil, "cannot generate a call ID: %v", err)
	}
	parent, up := id.Parent()
	here, err := svc.table.put(id, c, !up)
	if err != nil {
		return nil, err
	}
	if !here {
		return svc.callParent(ctx, id, parent, req, time.Until(deadline))
	}
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-c.done:
	case <-timer.C:
		svc.table.giveUp(id, c, svc.table.tooLate(c))
	case <-ctx.Done():
		svc.table.giveUp(id, c, ctx.Err())
	}
	<-c.done
	if c.err != nil {
		return nil, c.err
	}
	return &v1.PartitionCallResponse{Response: c.answer}, nil
}

// callParent sends a call up.
func (svc *Service) callParent(ctx context.Context, id, parent routing.Partition, req *v1.CallRequest, timeout time.Duration) (*v1.PartitionCallResponse, error) {
	up := &v1.CallRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Kind: req.GetKind(), Payload: req.GetPayload(), PayloadFormat: req.PayloadFormat, Headers: req.GetHeaders(),
		Timeout: durationpb.New(max(timeout-callMargin, time.Millisecond))}
	var resp *v1.PartitionCallResponse
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := svc.CallAt(ctx, parent, func(peer v1.MatchingServiceServer) (err error) {
		resp, err = peer.PartitionCall(ctx, &v1.PartitionCallRequest{
			Header: &v1.PartitionHeader{Partition: parent.Number, Forward: v1.Forward_FORWARD_TO_PARENT, Source: id.Number}, Request: up,
		})
		return err
	})
	svc.Forwarded("call", err == nil, err)
	if err != nil {
		return nil, err
	}
	return resp, nil
}

func (svc *Service) PartitionPollCalls(ctx context.Context, preq *v1.PartitionPollCallsRequest) (*v1.PartitionPollCallsResponse, error) {
	req := preq.GetRequest()
	id, err := svc.callHere(preq.GetHeader(), req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	wait := req.GetWait().AsDuration()
	end := time.Now().Add(wait)
	for first := true; ; first = false {
		err := svc.refused(id, req.GetIdentity())
		if err != nil && first {
			return nil, err
		} else if err != nil { // it was ended where it was forwarded to
			return &v1.PartitionPollCallsResponse{Response: nonNil(nil)}, nil
		}
		left := time.Until(end)
		p, forward, err := svc.table.poll(id, req.GetIdentity(), max(int(req.GetMaxCalls()), 1), left > 0, svc.maxPolls)
		if err != nil {
			return nil, err
		}
		if forward {
			resp, err := svc.forwardCallPoll(ctx, id, req, left)
			svc.table.forwardedBack(id)
			if len(resp.GetCalls()) > 0 || ctx.Err() != nil || left <= 0 || time.Until(end) <= 0 {
				if ctx.Err() != nil {
					svc.Decline(id, resp.GetCalls())
					return nil, ctx.Err()
				}
				return &v1.PartitionPollCallsResponse{Response: nonNil(resp)}, nil
			}
			if err != nil { // the parent cannot be reached: a moment later, perhaps
				pace.Sleep(ctx, min(neighbourCallPause, time.Until(end)))
			}
			continue
		}
		again, err := svc.table.wait(ctx, id, p, left)
		switch {
		case err != nil:
			return nil, err
		case again:
			continue
		}
		return &v1.PartitionPollCallsResponse{Response: p.response(id)}, nil
	}
}

func nonNil(r *v1.PollCallsResponse) *v1.PollCallsResponse {
	if r == nil {
		return &v1.PollCallsResponse{ServerTime: convert.Timestamp(time.Now().UnixNano())}
	}
	return r
}

func (p *callPoll) response(id routing.Partition) *v1.PollCallsResponse {
	resp := &v1.PollCallsResponse{ServerTime: convert.Timestamp(time.Now().UnixNano())}
	for _, c := range p.calls {
		r := c.request
		resp.Calls = append(resp.Calls, &v1.WaitingCall{Kind: r.GetKind(), Payload: r.GetPayload(), PayloadFormat: r.PayloadFormat, Headers: r.GetHeaders(),
			Deadline: convert.Timestamp(c.deadline.UnixNano()), CallToken: routing.CallToken(id.Number, c.id)})
	}
	return resp
}

// forwardCallPoll polls the parent in a poll's place.
func (svc *Service) forwardCallPoll(ctx context.Context, id routing.Partition, req *v1.PollCallsRequest, wait time.Duration) (*v1.PollCallsResponse, error) {
	parent, _ := id.Parent()
	peer, _, err := svc.Peers.Owner(parent)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, max(wait, 0)+forwardTime)
	defer cancel()
	resp, err := peer.PartitionPollCalls(ctx, &v1.PartitionPollCallsRequest{
		Header: &v1.PartitionHeader{Partition: parent.Number, Forward: v1.Forward_FORWARD_TO_PARENT, Source: id.Number},
		Request: &v1.PollCallsRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Identity: req.GetIdentity(), MaxCalls: req.GetMaxCalls(),
			Wait: durationpb.New(max(wait, 0))},
	})
	svc.Forwarded("call_poll", len(resp.GetResponse().GetCalls()) > 0, err)
	return resp.GetResponse(), err
}

// Decline gives calls back that came from another partition for a poller who is gone.
func (svc *Service) Decline(id routing.Partition, calls []*v1.WaitingCall) {
	if len(calls) == 0 {
		return
	}
	req := &v1.AnswerCallsRequest{Namespace: id.Namespace, Queue: id.Queue}
	for _, c := range calls {
		req.Answers = append(req.Answers, &v1.AnswerCallsRequest_Answer{CallToken: c.GetCallToken(), Declined: true})
	}
	svc.Background(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, forwardTime)
		defer cancel()
		if _, err := svc.AnswerCalls(ctx, req); err != nil {
			svc.Log.Warn("a poller has disconnected; its calls wait until their callers time out", "partition", id.String(), "calls", len(calls), "err", err)
		}
	})
}

func (svc *Service) PartitionAnswerCalls(_ context.Context, preq *v1.PartitionAnswerCallsRequest) (*v1.PartitionAnswerCallsResponse, error) {
	req := preq.GetRequest()
	id, err := background.PartitionOf(preq.GetHeader(), req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	resp := &v1.AnswerCallsResponse{}
	for _, a := range req.GetAnswers() {
		var failed error
		n, call, ok := routing.ParseCallToken(a.GetCallToken())
		if !ok || n != id.Number {
			failed = apierr.ErrInvalidCallToken
		} else if !svc.table.answer(id, call, a, req.GetIdentity()) {
			failed = errCallGone
		}
		resp.Results = append(resp.Results, &v1.ItemResult{Error: reason.Item(failed)})
	}
	return &v1.PartitionAnswerCallsResponse{Response: resp}, nil
}

var (
	errCallGone = reason.New(codes.NotFound, reason.CallGone, nil, "the caller has disconnected or already has an answer")
)
