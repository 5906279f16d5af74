package raftrpc

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Heartbeats have a connection of their own, so they say nothing about the one for entries. Nor does a late answer to entries,
// since the member's disk may be slow. So a stream of entries has pings beside it, on the same connection, which the member
// answers without its disk. The connection is replaced when neither entries nor pings are answered. gRPC's own keepalive would
// take at least 10 s.

const (
	// silenceTick is the unit in which silence is counted. Counting ticks keeps a pause of this process from being taken
	// for one of the member.
	silenceTick = 500 * time.Millisecond
	// ticksBeforePing is after how much silence a ping is sent.
	ticksBeforePing = 2
	// leastSilence is how long a connection may be silent, unless heartbeats are given more time.
	leastSilence = 3 * time.Second
	// bytesPerPing spreads pings through large requests. On a slow link, a single one would wait behind all that is buffered.
	bytesPerPing = messageBytes / 2
)

// watchedStream is a stream of entries whose connection is replaced when it is dead.
type watchedStream struct {
	v1.RaftService_AppendEntriesClient
	ctx  context.Context // ends with the stream
	peer *peer
	conn *grpc.ClientConn

	heard    atomic.Bool // since the last tick
	unpinged int         // bytes sent since the last ping; only for Send
}

// dataConn returns the connection for entries and snapshots.
func (p *peer) dataConn() (*grpc.ClientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.data == nil {
		return nil, errDropped
	}
	return p.data, nil
}

// openWatched opens a stream of entries. The caller must end ctx when it is done with that.
func (p *peer) openWatched(ctx context.Context) (v1.RaftService_AppendEntriesClient, error) {
	conn, err := p.dataConn()
	if err != nil {
		return nil, err
	}
	stream, err := v1.NewRaftServiceClient(conn).AppendEntries(ctx)
	if err != nil {
		return nil, err
	}
	s := &watchedStream{RaftService_AppendEntriesClient: stream, ctx: ctx, peer: p, conn: conn}
	go s.watch()
	return s, nil
}

func (s *watchedStream) Send(msg *v1.AppendEntriesRequest) error {
	s.unpinged += proto.Size(msg)
	if err := s.RaftService_AppendEntriesClient.Send(msg); err != nil {
		return err
	}
	if s.unpinged >= bytesPerPing {
		s.unpinged = 0
		go s.ping()
	}
	return nil
}

func (s *watchedStream) Recv() (*v1.AppendEntriesResponse, error) {
	r, err := s.RaftService_AppendEntriesClient.Recv()
	if err == nil {
		s.heard.Store(true)
	}
	return r, err
}

func (s *watchedStream) ping() {
	if answersPing(s.ctx, v1.NewRaftServiceClient(s.conn)) {
		s.heard.Store(true)
	}
}

// answersPing waits for any answer. Every release refuses a question without a sender before it asks its engine, which may be
// waiting for the disk.
func answersPing(ctx context.Context, c v1.RaftServiceClient) bool {
	_, err := c.Identify(ctx, &v1.IdentifyRequest{})
	code := status.Code(err)
	return code == codes.FailedPrecondition || code == codes.OK
}

func (s *watchedStream) watch() {
	t := s.peer.t
	limit := max(leastSilence, missesBeforeRedial*t.opts.HeartbeatTimeout)
	ticker := time.NewTicker(silenceTick)
	defer ticker.Stop()
	silentTicks := 0
	for {
		select {
		case <-ticker.C:
		case <-s.ctx.Done():
			return
		}
		if s.heard.Swap(false) {
			silentTicks = 0
			continue
		}
		silentTicks++
		if silentTicks == ticksBeforePing {
			go s.ping()
		}
		// A snapshot on the same connection has a limit of its own, and is costly to begin again.
		if time.Duration(silentTicks)*silenceTick >= limit && !t.copying(s.peer.id) {
			s.peer.renewData(s.conn)
			return
		}
	}
}

// renewData replaces the connection for entries, unless that has been done already. All calls on it fail.
func (p *peer) renewData(dead *grpc.ClientConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.data != dead {
		return
	}
	p.t.opts.Logger.Info("the connection for entries is silent; reconnecting", "member", p.id)
	fresh, err := p.t.dial(p.address)
	if err != nil {
		p.dropLocked() // The next call dials again, and reports the error.
		return
	}
	_ = dead.Close()
	p.data = fresh
}

// pingsPerTimeout is how often a snapshotWatch tests the connection during an installation.
const pingsPerTimeout = 6

// snapshotWatch notices that the connection of a snapshot has died. The last pieces wait in buffers, and then the member installs
// them; meanwhile only pings show that it lives.
type snapshotWatch struct {
	ctx     context.Context
	client  v1.RaftServiceClient
	timeout time.Duration
	timer   *time.Timer
}

// newSnapshotWatch calls dead if there is no sign of life for timeout before ctx ends.
func newSnapshotWatch(ctx context.Context, client v1.RaftServiceClient, timeout time.Duration, dead func()) *snapshotWatch {
	timer := time.AfterFunc(timeout, func() {
		if ctx.Err() == nil {
			dead()
		}
	})
	return &snapshotWatch{ctx: ctx, client: client, timeout: timeout, timer: timer}
}

// sent notes that the connection has taken a piece.
func (w *snapshotWatch) sent() {
	w.timer.Reset(w.timeout)
	go w.ping()
}

func (w *snapshotWatch) ping() {
	if answersPing(w.ctx, w.client) {
		w.timer.Reset(w.timeout)
	}
}

func (w *snapshotWatch) keepPinging() {
	for pace.Sleep(w.ctx, w.timeout/pingsPerTimeout) {
		w.ping()
	}
}
