package raftrpc

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// server answers the calls of other members.
type server struct {
	v1.UnimplementedRaftServiceServer
	t *Transport
}

// check refuses a message that is not for this very member, see [IsFor], or that is of another
// group than the one whose data it has: such data would be overwritten.
func (s *server) check(m *v1.RaftSender) (Host, error) {
	h, err := s.checkName(m)
	if err != nil {
		return nil, err
	}
	if NameOf(m.GetFrom()) == s.t.opts.ID {
		return nil, refuse("another node is also named %q; member names must be unique", s.t.opts.ID)
	}
	if why := s.t.out.Load(); why != nil {
		return nil, reason.New(codes.Unavailable, reason.NotReady, nil, "member %s is out of service: %v", s.t.opts.ID, *why)
	}
	if !IsFor(m.GetTo(), h.Identity()) {
		return nil, refuse("this is member %q, but the message is for %q", h.Identity(), m.GetTo())
	}
	if g := h.Group(); g != "" && g != m.GetGroup() {
		return nil, refuse("this member has the data of group %q, but the message is from group %q", g, m.GetGroup())
	}
	return h, nil
}

// checkMaster is check for what only a master sends. A second master of the same term can only have been elected
// with the help of a member that has forgotten its vote. Raft would let the two depose each other forever.
func (s *server) checkMaster(m *v1.RaftSender, term uint64) (Host, error) {
	h, err := s.check(m)
	if err != nil {
		return nil, err
	}
	if rival, _ := h.HasRival(m.GetFrom(), term); rival {
		return nil, refuseRival(m, term)
	}
	return h, nil
}

// refuseRival tells a master to try again: this member may follow it when the other one has given up.
func refuseRival(m *v1.RaftSender, term uint64) error {
	return reason.New(codes.Unavailable, reason.NotReady, nil,
		"term %d already has a master other than %q; a member has forgotten its vote, perhaps because it was started from an older copy of its data", term, m.GetFrom())
}

func refuse(format string, args ...any) error {
	return reason.New(codes.FailedPrecondition, reason.InvalidRequest, nil, format, args...)
}

// checkName refuses a message that is not from a member of this replica set to one of this member's
// name.
func (s *server) checkName(m *v1.RaftSender) (Host, error) {
	h := s.t.attached()
	if h == nil || s.t.ctx.Err() != nil {
		return nil, reason.New(codes.Unavailable, reason.NotReady, nil, "member %s is not running", s.t.opts.ID)
	}
	switch {
	case m.GetFrom() == "" || len(m.GetFrom()) > maxName+identityBytes:
		return nil, refuse("the message has no sender")
	case m.GetReplicaSet() != s.t.opts.ReplicaSet:
		return nil, refuse("this is a member of replica set %q, but the message is for %q", s.t.opts.ReplicaSet, m.GetReplicaSet())
	case NameOf(m.GetTo()) != s.t.opts.ID:
		return nil, refuse("this is member %q, but the message is for %q; check whether two members share an address", s.t.opts.ID, m.GetTo())
	}
	if theirs, mine := m.GetClusterId(), h.ClusterID(); theirs != "" && mine != "" && theirs != mine {
		return nil, refuse("this member belongs to cluster %s, but the message is from cluster %s", mine, theirs)
	}
	return h, nil
}

// follow accepts the sender as the master of a term: it checks that the sender may be one and that this member
// may take its entries, and takes over the names of its cluster and group.
func (s *server) follow(m *v1.RaftSender, term uint64) (Host, error) {
	h, err := s.check(m)
	if err != nil {
		return nil, err
	}
	rival, follows := h.HasRival(m.GetFrom(), term)
	// Of two masters of one term, the one that lost its majority gives up. Only a member that nobody leads any more
	// compares logs with the other one: else both sides would find that they hold what the other side lacks.
	if !follows {
		if err := h.Follow(m.GetFrom(), term, writtenOf(m)); err != nil {
			return nil, reason.New(codes.Unavailable, reason.NotReady, nil, "%v", err)
		}
	}
	if rival {
		return nil, refuseRival(m, term)
	}
	if err := h.Adopt(m.GetClusterId(), m.GetGroup()); err != nil {
		return nil, reason.New(codes.FailedPrecondition, reason.InvalidRequest, nil, "%v", err)
	}
	return h, nil
}

// ask hands a message to Raft and waits for the answer.
func (s *server) ask(ctx context.Context, command any, r io.Reader) (any, error) {
	ch, err := s.t.hand(ctx, command, r)
	if err == nil {
		select {
		case a := <-ch:
			if a.Error != nil {
				return nil, status.Error(codes.Unknown, a.Error.Error())
			}
			return a.Response, nil
		case <-ctx.Done():
			err = ctx.Err()
		case <-s.t.ctx.Done():
			err = errClosed
		}
	}
	if ctx.Err() != nil {
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	return nil, status.Error(codes.Unavailable, err.Error())
}

func (s *server) Heartbeat(ctx context.Context, req *v1.HeartbeatRequest) (*v1.HeartbeatResponse, error) {
	h, err := s.checkMaster(req.GetSender(), req.GetTerm())
	if err != nil {
		return nil, err
	}
	from := req.GetSender().GetFrom()
	cmd := &raft.AppendEntriesRequest{RPCHeader: header(from), Term: req.GetTerm()}
	keepalive := h.Keepalive(req.GetTerm())
	// A master counts on the members that answer its heartbeats, so it gets no answer where its entries would be refused.
	if !keepalive {
		if err := h.Follow(from, req.GetTerm(), writtenOf(req.GetSender())); err != nil {
			return nil, reason.New(codes.Unavailable, reason.NotReady, nil, "%v", err)
		}
	}
	var answer any
	if beat := s.t.beat.Load(); beat != nil && keepalive {
		// Beside Raft's own goroutine, which may be at the disk.
		ch := make(chan raft.RPCResponse, 1)
		(*beat)(raft.RPC{Command: cmd, RespChan: ch})
		if len(ch) == 0 { // Raft answers before it returns, or never if it has shut down.
			return nil, status.Error(codes.Unavailable, errClosed.Error())
		}
		a := <-ch
		if a.Error != nil {
			return nil, status.Error(codes.Unknown, a.Error.Error())
		}
		answer = a.Response
	} else if answer, err = s.ask(ctx, cmd, nil); err != nil {
		return nil, err
	}
	r, ok := answer.(*raft.AppendEntriesResponse)
	if !ok {
		return nil, errAnswer
	}
	c := h.Condition()
	return &v1.HeartbeatResponse{
		Term: r.Term, LastIndex: r.LastLog, Success: r.Success, MissesMembers: h.MissesMembers(),
		NoRoom: c.Full, Health: uint32(c.Health), LackingBytes: c.Lacks,
	}, nil
}

func (s *server) ReadIndex(ctx context.Context, req *v1.ReadIndexRequest) (*v1.ReadIndexResponse, error) {
	h, err := s.check(req.GetSender())
	if err != nil {
		return nil, err
	}
	index, err := h.ReadIndex(ctx)
	if err != nil {
		return nil, reason.New(codes.Unavailable, reason.NotReady, nil, "%v", err)
	}
	return &v1.ReadIndexResponse{Index: index}, nil
}

func (s *server) Identify(_ context.Context, req *v1.IdentifyRequest) (*v1.IdentifyResponse, error) {
	h, err := s.checkName(req.GetSender())
	if err != nil {
		return nil, err
	}
	if why := s.t.out.Load(); why != nil {
		return nil, refuse("member %s is out of service: %v", s.t.opts.ID, *why)
	}
	if req.GetProbe() {
		return answerProbe(h, req.GetSurvey()), nil
	}
	c := h.Claim()
	// A member that has been spared counts as gone for a while, so a mere look at the claim must not ask for that.
	spare := !req.GetClaimOnly() && h.CanSpare(req.GetSender().GetFrom(), req.GetProcess())
	return &v1.IdentifyResponse{Identity: h.Identity(), Group: c.Group, Serving: c.Serving, Alone: c.Alone, CanSpareSender: spare}, nil
}

func (s *server) ReportForgotten(_ context.Context, req *v1.ReportForgottenRequest) (*v1.ReportForgottenResponse, error) {
	m := req.GetSender()
	h, err := s.checkName(m)
	if err != nil {
		return nil, err
	}
	if g := h.Group(); g != m.GetGroup() {
		return nil, refuse("this member has the data of group %q, but the message is from group %q", g, m.GetGroup())
	}
	if err := h.Forgot(m.GetFrom()); err != nil {
		return nil, reason.New(codes.Unavailable, reason.NotReady, nil, "%v", err)
	}
	return &v1.ReportForgottenResponse{}, nil
}

var errAnswer = status.Error(codes.Internal, "unexpected response type from Raft")

// RequestVote leaves out who the candidate is where Raft would look it up among the members:
// it refuses one that has no vote as far as this member knows. But only the candidate's own
// log says who the members are when it is the newer one. A member that got its vote a moment
// before the master died could never be elected, nor could those whose log is older.
func (s *server) RequestVote(ctx context.Context, req *v1.RequestVoteRequest) (*v1.RequestVoteResponse, error) {
	h, err := s.check(req.GetSender())
	if err != nil {
		return nil, err
	}
	from := req.GetSender().GetFrom()
	if !h.MayElect(from, writtenOf(req.GetSender())) {
		_, term := h.Applied()
		return &v1.RequestVoteResponse{Term: term}, nil
	}
	if req.GetPreVote() {
		term, granted := h.WouldVote(from, req.GetTerm(), req.GetLastIndex(), req.GetLastTerm())
		return &v1.RequestVoteResponse{Term: term, Granted: granted, SyncNanos: int64(h.SyncTime()), DiskStalled: h.DiskStalled()}, nil
	}
	nameless := header(from)
	nameless.ID = nil
	a, err := s.ask(ctx, &raft.RequestVoteRequest{
		RPCHeader: nameless, Term: req.GetTerm(),
		LastLogIndex: req.GetLastIndex(), LastLogTerm: req.GetLastTerm(),
		// Without this, Raft refuses its vote for as long as it knows a master.
		LeadershipTransfer: req.GetHandOver() || h.MasterLost(),
	}, nil)
	if err != nil {
		return nil, err
	}
	r, ok := a.(*raft.RequestVoteResponse)
	if !ok {
		return nil, errAnswer
	}
	return &v1.RequestVoteResponse{Term: r.Term, Granted: r.Granted}, nil
}

func (s *server) TimeoutNow(ctx context.Context, req *v1.TimeoutNowRequest) (*v1.TimeoutNowResponse, error) {
	h, err := s.check(req.GetSender())
	if err != nil {
		return nil, err
	}
	if h.HoldsBack() {
		return nil, refuse("%v", errHoldsBack)
	}
	s.t.askedAt.Store(new(time.Now()))
	if _, err := s.ask(ctx, &raft.TimeoutNowRequest{RPCHeader: header(req.GetSender().GetFrom())}, nil); err != nil {
		return nil, err
	}
	return &v1.TimeoutNowResponse{}, nil
}

// AppendEntries hands requests to Raft as they come, and sends its answers in order.
func (s *server) AppendEntries(stream v1.RaftService_AppendEntriesServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	h, err := s.follow(first.GetSender(), first.GetTerm())
	if err != nil {
		return err
	}
	from := first.GetSender().GetFrom()
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	answers := make(chan (<-chan raft.RPCResponse), s.t.opts.MaxInFlight)
	var sending sync.WaitGroup
	sending.Go(func() {
		for ch := range answers {
			if err := s.sendAnswer(ctx, stream, ch); err != nil {
				cancel(err)
				for range answers { // lets the receiver below go on to its end
				}
				return
			}
		}
	})
	err = s.receiveEntries(ctx, stream, h, from, first, answers)
	close(answers)
	sending.Wait()
	if cause := context.Cause(ctx); cause != nil && stream.Context().Err() == nil {
		return cause
	}
	return err
}

func (s *server) receiveEntries(ctx context.Context, stream v1.RaftService_AppendEntriesServer, h Host, from string, msg *v1.AppendEntriesRequest, answers chan<- (<-chan raft.RPCResponse)) error {
	j := joiner{max: s.t.opts.MaxRequestBytes}
	for {
		req, err := j.add(from, msg)
		if err != nil {
			return reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "%v", err)
		}
		if req != nil {
			h.HearCommitted(req.LeaderCommitIndex, req.Term)
			trim(h, req)
			h.Amend(req)
			if err := h.AdmitEntries(ctx, dataBytes(req.Entries)); err != nil {
				return refuseForSpace(err)
			}
			ch, err := s.t.hand(ctx, req, nil)
			if err != nil {
				return status.Error(codes.Unavailable, err.Error())
			}
			select {
			case answers <- ch:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if msg, err = stream.Recv(); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
	}
}

func dataBytes(entries []*raft.Log) (bytes uint64) {
	for _, l := range entries {
		bytes += uint64(len(l.Data))
	}
	return bytes
}

// refuseForSpace makes a master try again after a pause.
func refuseForSpace(err error) error {
	return reason.New(codes.ResourceExhausted, reason.DiskFull, nil, "%v", err)
}

// trim leaves out of a request what is so old that Raft cannot look it up here any more, and
// would refuse. It is applied, so it is what every master has.
func trim(h Host, req *raft.AppendEntriesRequest) {
	index, term := h.Floor(req.PrevLogEntry)
	if index <= req.PrevLogEntry {
		return
	}
	n := 0
	for n < len(req.Entries) && req.Entries[n].Index <= index {
		n++
	}
	if n == 0 && len(req.Entries) > 0 {
		return // entries that do not follow the one before them; Raft refuses them
	}
	req.Entries = req.Entries[n:]
	req.PrevLogEntry, req.PrevLogTerm = index, term
}

func (s *server) sendAnswer(ctx context.Context, stream v1.RaftService_AppendEntriesServer, ch <-chan raft.RPCResponse) error {
	var a raft.RPCResponse
	select {
	case a = <-ch:
	case <-ctx.Done():
		return ctx.Err()
	case <-s.t.ctx.Done():
		return status.Error(codes.Unavailable, errClosed.Error())
	}
	if a.Error != nil {
		return status.Error(codes.Unknown, a.Error.Error())
	}
	r, ok := a.Response.(*raft.AppendEntriesResponse)
	if !ok {
		return errAnswer
	}
	return stream.Send(&v1.AppendEntriesResponse{Term: r.Term, LastIndex: r.LastLog, Success: r.Success, NoRetryBackoff: r.NoRetryBackoff})
}
