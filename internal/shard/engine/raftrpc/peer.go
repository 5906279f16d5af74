package raftrpc

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// missesBeforeRedial is how many short calls in a row must time out before the
// connections are taken to be dead.
const missesBeforeRedial = 2

// peer is another member as this one reaches it.
type peer struct {
	t  *Transport
	id raft.ServerID

	heartbeats heartbeatStream

	mu      sync.Mutex
	address string
	control *grpc.ClientConn // heartbeats and votes
	data    *grpc.ClientConn // entries and snapshots
	misses  int
	beatDue time.Time // see awaitBeat
	beat    answeredBeat
}

// peer returns the member id, which the group knows under address.
func (t *Transport) peer(id raft.ServerID, address raft.ServerAddress) (*peer, error) {
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		return nil, errClosed
	}
	p := t.peers[id]
	if p == nil {
		p = &peer{t: t, id: id}
		t.peers[id] = p
	}
	t.mu.Unlock()
	a := t.opts.Resolve(nameOf(id))
	if a == "" {
		a = AddressOf(address)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.control != nil && p.address == a {
		return p, nil
	}
	p.dropLocked()
	if t.ctx.Err() != nil {
		return nil, errClosed
	}
	for _, lane := range []**grpc.ClientConn{&p.control, &p.data} {
		c, err := t.dial(a)
		if err != nil {
			p.dropLocked()
			return nil, fmt.Errorf("member %s at %q: %w", id, a, err)
		}
		*lane = c
	}
	p.address = a
	return p, nil
}

// answerWindow is how many bytes of answers may be under way unread. Answers are a few bytes each.
const answerWindow = 1 << 20

// dial makes a connection, which is set up when it is used first.
func (t *Transport) dial(address string) (*grpc.ClientConn, error) {
	opts := append([]grpc.DialOption{
		grpc.WithConnectParams(grpc.ConnectParams{
			// A member that was restarted must be found again at once.
			Backoff:           backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1.5, Jitter: 0.2, MaxDelay: 250 * time.Millisecond},
			MinConnectTimeout: 2 * time.Second,
		}),
		// Without windows of a fixed size, gRPC sends a ping and a window update after nearly every answer.
		grpc.WithStaticStreamWindowSize(answerWindow),
		grpc.WithStaticConnWindowSize(answerWindow),
		grpc.WithDisableServiceConfig(),
		grpc.WithIdleTimeout(0),
	}, t.opts.DialOptions...)
	return grpc.NewClient("passthrough:///"+address, opts...)
}

func (p *peer) drop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropLocked()
}

func (p *peer) dropLocked() {
	for _, lane := range []**grpc.ClientConn{&p.control, &p.data} {
		if *lane != nil {
			_ = (*lane).Close()
			*lane = nil
		}
	}
	p.misses = 0
}

// controlClient returns the stub for short calls, unless the connections were dropped a moment ago.
func (p *peer) controlClient() (v1.RaftServiceClient, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.control == nil {
		return nil, errDropped
	}
	return v1.NewRaftServiceClient(p.control), nil
}

var errDropped = errors.New("reconnecting to the member")

// heard notes the outcome of a short call.
func (p *peer) heard(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if status.Code(err) != codes.DeadlineExceeded {
		p.misses = 0
		return
	}
	p.misses++
	if p.misses >= missesBeforeRedial && !p.t.copying(p.id) {
		p.dropLocked()
	}
}

// control calls do with the lane for short messages.
func (t *Transport) control(id raft.ServerID, address raft.ServerAddress, timeout time.Duration, do func(context.Context, v1.RaftServiceClient) error) (*peer, error) {
	return t.controlWithin(t.ctx, id, address, timeout, do)
}

// controlWithin is control for a call that also ends with ctx.
func (t *Transport) controlWithin(ctx context.Context, id raft.ServerID, address raft.ServerAddress, timeout time.Duration, do func(context.Context, v1.RaftServiceClient) error) (*peer, error) {
	p, err := t.peer(id, address)
	if err != nil {
		return nil, err
	}
	return p, p.call(ctx, timeout, do)
}

// call makes a short call.
func (p *peer) call(ctx context.Context, timeout time.Duration, do func(context.Context, v1.RaftServiceClient) error) error {
	c, err := p.controlClient()
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err = do(limited, c)
	// A caller that has left early has learned nothing about the connection.
	if ctx.Err() == nil {
		p.heard(err)
	}
	return err
}

// ReadIndex calls Host.ReadIndex on another member.
func (t *Transport) ReadIndex(master raft.Server) (index uint64, err error) {
	_, err = t.control(master.ID, master.Address, t.opts.HeartbeatTimeout, func(ctx context.Context, c v1.RaftServiceClient) error {
		r, err := c.ReadIndex(ctx, &v1.ReadIndexRequest{Sender: t.sender(master.ID)})
		index = r.GetIndex()
		return err
	})
	return index, err
}

// Identify asks the member of a name for its identity, and for the group whose data it has,
// which is empty when it has none.
func (t *Transport) Identify(name, address string) (identity, group string, err error) {
	r, err := t.identify(name, address)
	return r.GetIdentity(), r.GetGroup(), err
}

// Namesake asks the node at an address, which has this member's name too, whether it runs as this very member.
// Identities are random, so the data of one of the two is a copy of the other's then. The answer also comes from a
// member that keeps out of its group only as an error: of two that ask each other, not both may take
// the other one for the original.
func (t *Transport) Namesake(ctx context.Context, address string) (same bool, err error) {
	r, err := t.identifyAt(ctx, t.opts.ID, address)
	return err == nil && r.GetIdentity() == t.sender("").GetFrom(), err
}

// CanSpare asks a member whether it is the master and has a majority without this one. One of another
// group than that is no help; "" is any.
func (t *Transport) CanSpare(name, address, group string) bool {
	r, err := t.identify(name, address)
	return err == nil && r.GetCanSpareSender() && (group == "" || group == r.GetGroup())
}

// ReportForgotten tells a member that the one of an identity, which is or was this one, holds committed entries that its
// master lacked.
func (t *Transport) ReportForgotten(name, address, identity, group string) error {
	_, err := t.control(raft.ServerID(name), raft.ServerAddress(address), t.opts.VoteTimeout, func(ctx context.Context, c v1.RaftServiceClient) error {
		_, err := c.ReportForgotten(ctx, &v1.ReportForgottenRequest{
			Sender: &v1.RaftSender{ReplicaSet: t.opts.ReplicaSet, From: identity, To: name, Group: group},
		})
		return err
	})
	return err
}

func (t *Transport) identify(name, address string) (r *v1.IdentifyResponse, err error) {
	_, err = t.control(raft.ServerID(name), raft.ServerAddress(address), t.opts.VoteTimeout, func(ctx context.Context, c v1.RaftServiceClient) error {
		r, err = c.Identify(ctx, &v1.IdentifyRequest{Sender: t.sender(raft.ServerID(name)), Process: t.process})
		return err
	})
	if err != nil {
		return nil, err
	}
	if NameOf(r.GetIdentity()) != name {
		return nil, fmt.Errorf("reached %q instead of member %q", r.GetIdentity(), name)
	}
	return r, nil
}

func (t *Transport) AppendEntries(id raft.ServerID, address raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if len(req.Entries) == 0 && req.PrevLogEntry == 0 && req.LeaderCommitIndex == 0 {
		r, err := t.raftHeartbeat(id, address, req.Term)
		if err != nil {
			return err
		}
		*resp = raft.AppendEntriesResponse{RPCHeader: header(string(id)), Term: r.GetTerm(), LastLog: r.GetLastIndex(), Success: r.GetSuccess()}
		return nil
	}
	if _, err := limit(req, t.attached()); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(t.ctx, t.opts.AppendTimeout)
	defer cancel()
	// Raft waits longer after each failure, up to ten seconds. A member that comes back must
	// not wait that long, so what fails because it cannot be reached is tried again here.
	for {
		if err := t.silent(); err != nil {
			return err
		}
		// Raft does not call this back. What was meant for a member that could not be reached must not arrive there
		// when others have long been elected.
		if h := t.attached(); h != nil && !h.Leads(req.Term) {
			return errDeposed
		}
		err := t.appendOnce(ctx, id, address, req, resp)
		if err == nil || !unreachable(err) || ctx.Err() != nil {
			return err
		}
		if !pace.Sleep(ctx, reachPause) {
			return err
		}
	}
}

// reachPause is the pause between two tries to reach a member with entries.
const reachPause = 50 * time.Millisecond

// unreachable tells whether a call failed because there is no connection.
func unreachable(err error) bool {
	code := status.Code(err)
	return errors.Is(err, errDropped) || code == codes.Unavailable || code == codes.Canceled
}

// appendOnce sends a request with entries on a stream of its own.
func (t *Transport) appendOnce(ctx context.Context, id raft.ServerID, address raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := t.openEntries(ctx, id, address)
	if err != nil {
		return err
	}
	if err := t.sendEntries(stream, id, true, req); err != nil {
		return err
	}
	r, err := stream.Recv()
	if err != nil {
		return err
	}
	if err := t.appended(ctx, id, req, r, resp); err != nil {
		return err
	}
	return stream.CloseSend()
}

// openEntries opens a stream of entries to a member.
func (t *Transport) openEntries(ctx context.Context, id raft.ServerID, address raft.ServerAddress) (v1.RaftService_AppendEntriesClient, error) {
	p, err := t.peer(id, address)
	if err != nil {
		return nil, err
	}
	return p.openWatched(ctx)
}

// sendEntries sends one request; first says that it is the first one of the stream.
func (t *Transport) sendEntries(stream v1.RaftService_AppendEntriesClient, id raft.ServerID, first bool, req *raft.AppendEntriesRequest) error {
	err := split(req, func(msg *v1.AppendEntriesRequest) error {
		if first {
			msg.Sender, first = t.writer(id), false
		}
		return stream.Send(msg)
	})
	if err == nil {
		return nil
	}
	// A failed Send says only that the stream has ended; the reason is with the receiver.
	if _, rerr := stream.Recv(); rerr != nil {
		return rerr
	}
	return err
}

// appended notes the answer to a request with entries, and waits until Raft may see it.
func (t *Transport) appended(ctx context.Context, id raft.ServerID, req *raft.AppendEntriesRequest, r *v1.AppendEntriesResponse, resp *raft.AppendEntriesResponse) error {
	*resp = raft.AppendEntriesResponse{
		RPCHeader: header(string(id)), Term: r.GetTerm(), LastLog: r.GetLastIndex(),
		Success: r.GetSuccess(), NoRetryBackoff: r.GetNoRetryBackoff(),
	}
	match := req.PrevLogEntry
	if n := len(req.Entries); n > 0 {
		match = req.Entries[n-1].Index
	}
	// No stamp: requests with entries are not sent as questions.
	t.progress.answer(id, req.Term, 0, match, resp.Success && resp.Term == req.Term)
	// Raft already counts the master's own copy, so this answer may complete its majority.
	if h := t.attached(); h != nil && resp.Success {
		return h.AwaitSynced(ctx, match)
	}
	return nil
}

func (t *Transport) RequestVote(id raft.ServerID, address raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	r, err := t.vote(t.ctx, id, address, &v1.RequestVoteRequest{
		Term: req.Term, LastIndex: req.LastLogIndex, LastTerm: req.LastLogTerm, HandOver: req.LeadershipTransfer,
	})
	if err == nil {
		*resp = raft.RequestVoteResponse{RPCHeader: header(string(id)), Term: r.GetTerm(), Granted: r.GetGranted()}
	}
	return err
}

func (t *Transport) RequestPreVote(id raft.ServerID, address raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	answer, err := t.PreVote(t.ctx, raft.Server{ID: id, Address: address}, req)
	*resp = answer.RequestPreVoteResponse
	return err
}

// AwaitVotesFor lets requests for votes take that long, if it is longer than Options.VoteTimeout.
func (t *Transport) AwaitVotesFor(d time.Duration) { t.voteWait.Store(int64(d)) }

func (t *Transport) vote(ctx context.Context, id raft.ServerID, address raft.ServerAddress, req *v1.RequestVoteRequest) (r *v1.RequestVoteResponse, err error) {
	if err := t.silent(); err != nil {
		return nil, err
	}
	if h := t.attached(); h != nil && h.HoldsBack() {
		return nil, errHoldsBack
	}
	timeout := max(t.opts.VoteTimeout, time.Duration(t.voteWait.Load()))
	if req.GetPreVote() {
		// Like a heartbeat, it waits for no disk.
		timeout = t.opts.HeartbeatTimeout
	} else {
		t.checkConnection(id, address)
	}
	p, err := t.controlWithin(ctx, id, address, timeout, func(ctx context.Context, c v1.RaftServiceClient) (err error) {
		req.Sender = t.writer(id)
		r, err = c.RequestVote(ctx, req)
		return err
	})
	// An election cannot wait for a second miss; see checkConnection.
	if p != nil && req.GetPreVote() && status.Code(err) == codes.DeadlineExceeded {
		p.drop()
	}
	return r, err
}

func (t *Transport) TimeoutNow(id raft.ServerID, address raft.ServerAddress, _ *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	_, err := t.control(id, address, t.opts.VoteTimeout, func(ctx context.Context, c v1.RaftServiceClient) error {
		_, err := c.TimeoutNow(ctx, &v1.TimeoutNowRequest{Sender: t.sender(id)})
		return err
	})
	resp.RPCHeader = header(string(id))
	return err
}
