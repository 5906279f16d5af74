package raftrpc

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/election"
)

// Options of New. The zero value of a field is its default.
type Options struct {
	// ID is this member's name and ReplicaSet that of its replica set. Required.
	ID, ReplicaSet string
	// Address is where other members reach this one, host:port. Required.
	Address string
	// Resolve returns the address of the member of a name, or "" when it does not know; the address
	// that the group agreed on is used then. It must be quick. Default: never knows.
	Resolve func(id string) string
	// Others returns where the other members of the replica set may be, by name. It is for a member
	// whose data does not tell. The caller may change the map. Default: never knows.
	Others func() map[string]string
	// DialOptions are for the connections to other members; they must contain
	// credentials. Default: no encryption.
	DialOptions []grpc.DialOption
	// HeartbeatTimeout and VoteTimeout bound one heartbeat and one request for a vote
	// (default 500 ms each).
	HeartbeatTimeout, VoteTimeout time.Duration
	// AppendTimeout is how long a member may take over entries, or over a piece of a
	// snapshot, before it is taken to be lost (default 30 s).
	AppendTimeout time.Duration
	// MaxInFlight and MaxInFlightBytes bound the requests with entries that are under way
	// to one member (default 4 and 32 MiB; one request larger than that goes alone). A member
	// stores one after the other, so entries that wait here share a sync there.
	MaxInFlight      int
	MaxInFlightBytes int64
	// MaxRequestBytes bounds one request with entries (default 256 MiB). It must have room
	// for the largest entry.
	MaxRequestBytes int64
	// Logger takes what the transport has to say. Default: nothing.
	Logger *slog.Logger
}

// DefaultMaxRequestBytes is the default of Options.MaxRequestBytes.
const DefaultMaxRequestBytes = 256 << 20

func (o *Options) setDefaults() error {
	if o.ID == "" || o.ReplicaSet == "" || o.Address == "" {
		return &shard.Error{Code: shard.InvalidConfig, Reason: "a member needs an id, an address and the name of its replica set"}
	}
	if len(o.ID) > maxName || len(o.ReplicaSet) > maxName {
		return &shard.Error{Code: shard.InvalidConfig, Reason: "member IDs and replica set names must be at most 255 bytes"}
	}
	if o.Resolve == nil {
		o.Resolve = func(string) string { return "" }
	}
	if o.Others == nil {
		o.Others = func() map[string]string { return nil }
	}
	if len(o.DialOptions) == 0 {
		o.DialOptions = []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}
	}
	for _, d := range []struct {
		value *time.Duration
		or    time.Duration
	}{{&o.HeartbeatTimeout, 500 * time.Millisecond}, {&o.VoteTimeout, 500 * time.Millisecond}, {&o.AppendTimeout, 30 * time.Second}} {
		if *d.value == 0 {
			*d.value = d.or
		}
		if *d.value < time.Millisecond {
			return &shard.Error{Code: shard.InvalidConfig, Reason: "a timeout between members must be at least 1ms"}
		}
	}
	if o.MaxInFlight == 0 {
		o.MaxInFlight = 4
	}
	if o.MaxInFlightBytes == 0 {
		o.MaxInFlightBytes = 32 << 20
	}
	if o.MaxRequestBytes == 0 {
		o.MaxRequestBytes = DefaultMaxRequestBytes
	}
	if o.MaxInFlight < 1 || o.MaxInFlightBytes < 1 || o.MaxRequestBytes < 1 {
		return &shard.Error{Code: shard.InvalidConfig, Reason: "the in-flight limits between members must be at least 1"}
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return nil
}

const maxName = 255

// Host is the engine that the messages are for. Its methods may be called from any
// goroutine and must be quick, except for Adopt, Follow and those with a context.
type Host interface {
	// Identity returns under which identity Raft knows this member.
	Identity() string
	// ClusterID returns the id of the cluster, or "" as long as it is not known.
	ClusterID() string
	// Group returns the id of the group whose data this member has, "" for one without data.
	Group() string
	// Claim returns what this member tells members of rival groups.
	Claim() engine.Claim
	// CanSpare tells whether this member is the master, its rows are sound, and a majority of the group
	// answers it without the member of that identity or name. One that can be spared may leave, so the
	// host does not count on it for a while when it is asked about another.
	// process distinguishes the runs of the member that asks.
	CanSpare(identity string, process uint64) bool
	// Adopt is called before the first entries or the first snapshot of a master are taken. It
	// takes over the ids of the cluster and of the group, for good, and fails when others are
	// known.
	Adopt(clusterID, group string) error
	// Written says which masters wrote this member's log.
	Written() Written
	// WrittenApplied is Written up to the last entry that is applied. It does not wait for the disk.
	WrittenApplied() Written
	// Follow is called before the first entries or the first snapshot that a master sends on a
	// connection, and before a heartbeat that would make it this member's master. It gets the master's
	// identity, term and log, and fails when that log lacks entries that this member knows to be
	// committed: they must not be replaced. It may ask the master.
	Follow(master string, term uint64, log Written) error
	// HasRival tells whether this member cannot take that identity for the master of that term, because it knows
	// another one, and whether it still follows that one or is it.
	HasRival(master string, term uint64) (rival, follows bool)
	// Leads tells whether this member is the master of that term, as far as Raft knows.
	Leads(term uint64) bool
	// MayElect tells whether the log of a candidate has all that this member knows to be committed. Raft
	// itself makes sure of it, unless a member was started from an older copy of its data.
	MayElect(candidate string, log Written) bool
	// Forgot notes that the member of an identity has stopped, because it holds committed entries that its
	// master lacked.
	Forgot(identity string) error
	// Applied returns the last log entry that is applied here, 0 for none, and Raft's term.
	Applied() (index, term uint64)
	// AwaitSynced waits until this member's own log is durable up to an entry that it has sent.
	// Raft does not learn before then that another member has the entry.
	AwaitSynced(ctx context.Context, index uint64) error
	// ReadIndex returns an applied entry at or after every command that was acknowledged before
	// the call. It fails unless a majority confirms that this member is the master.
	ReadIndex(ctx context.Context) (uint64, error)
	// HearCommitted receives the commit index and the term of each request of a master. The index of a heartbeat is 0.
	HearCommitted(index, term uint64)
	// Amend changes a request of a master just before Raft gets it.
	Amend(*raft.AppendEntriesRequest)
	// Floor returns the first log entry that Raft can look up here, and its term, when previous
	// is before it; it and all before it are applied. Otherwise it returns 0.
	Floor(previous uint64) (index, term uint64)
	// ReadEntry reads the log entry that a Stub stands for. It fails if the log has dropped it since.
	ReadEntry(index uint64, l *raft.Log) error
	// DiskStalled tells whether this member waits for its disk for so long that it must not be the
	// master: it sends no entries, heartbeats or requests for votes then.
	DiskStalled() bool
	// HoldsBack tells whether this member leaves it to the others to become master. It requests no
	// votes then, and refuses to take over.
	HoldsBack() bool
	// Condition tells of this member's disk and clock. It is quick.
	Condition() election.Condition
	// AdmitEntries fails if the disk has no space for entries with so many bytes of data. It may wait briefly.
	AdmitEntries(ctx context.Context, bytes uint64) error
	// AdmitSnapshot fails if the disk has no space for so many bytes of a snapshot. It is called after Installing.
	AdmitSnapshot(bytes uint64) error
	// Keepalive tells whether a heartbeat of that term changes nothing: this member
	// follows that term's master already.
	Keepalive(term uint64) bool
	// MasterLost tells whether this member has given up on its master, even if Raft has not yet.
	MasterLost() bool
	// MissesMembers tells whether there is a member that this one cannot call.
	MissesMembers() bool
	// Reports answers a probe with this member's own report, and in a survey also with those of the members that it reaches.
	Reports(survey bool) []election.Report
	// WouldVote tells whether this member would vote for a candidate at that term whose log ends
	// with that entry, and its own term. Nothing is stored.
	WouldVote(candidate string, term, lastIndex, lastTerm uint64) (current uint64, yes bool)
	// SyncTime is how long this member's last sync took.
	SyncTime() time.Duration
	// Installing waits for the right to install a snapshot from another member; done
	// gives it back.
	Installing(ctx context.Context) (done func(), err error)
}

// Transport is a raft.Transport over gRPC, and the service that others call. Its
// methods may be called from any goroutine.
type Transport struct {
	opts    Options
	process uint64 // random; see Host.CanSpare
	consume chan raft.RPC
	host    atomic.Pointer[Host]
	beat    atomic.Pointer[func(raft.RPC)]
	out     atomic.Pointer[error] // why this member takes no part, nil when it does

	askedAt atomic.Pointer[time.Time] // see TakeHandOver

	beatEvery time.Duration // see PaceHeartbeats
	voteWait  atomic.Int64  // see AwaitVotesFor

	ctx    context.Context // ends with Close
	cancel context.CancelFunc

	mu     sync.Mutex
	peers  map[raft.ServerID]*peer
	closed bool

	progress progress
	logEnd   logEnd
	pausing  atomic.Bool  // see spare.go
	sent     atomic.Int64 // snapshots
	received atomic.Int64
}

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)

var (
	errClosed      = errors.New("the transport of the Raft group is closed")
	errDiskStalled = errors.New("this member's disk is stalled, so it neither leads nor stands for election")
	errDeposed     = errors.New("this member is no longer the master for that term")
	errHoldsBack   = errors.New("this member does not stand for election, because its rows are damaged")
)

// New makes a transport. It calls nobody before Raft asks it to.
func New(opts Options) (*Transport, error) {
	if err := opts.setDefaults(); err != nil {
		return nil, err
	}
	t := &Transport{opts: opts, process: rand.Uint64(), consume: make(chan raft.RPC), peers: make(map[raft.ServerID]*peer)}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.progress.init()
	return t, nil
}

// Register makes the transport answer the calls of other members that arrive at s.
// Before an engine uses it, they are told to come back later.
func (t *Transport) Register(s grpc.ServiceRegistrar) { v1.RegisterRaftServiceServer(s, &server{t: t}) }

// ID returns this member's name.
func (t *Transport) ID() string { return t.opts.ID }

// ReplicaSet returns the name of the replica set.
func (t *Transport) ReplicaSet() string { return t.opts.ReplicaSet }

// Address returns where others reach this member.
func (t *Transport) Address() string { return t.opts.Address }

// Others returns where the other members of the replica set may be, by name.
func (t *Transport) Others() map[string]string { return t.opts.Others() }

// MaxRequestBytes returns the limit of one request with entries.
func (t *Transport) MaxRequestBytes() int64 { return t.opts.MaxRequestBytes }

// Attach connects the transport to the engine that it is for. An engine calls it once,
// before it starts Raft.
func (t *Transport) Attach(h Host) { t.host.Store(&h) }

// attached returns the host, nil before Attach.
func (t *Transport) attached() Host {
	if h := t.host.Load(); h != nil {
		return *h
	}
	return nil
}

// silent returns why this member must neither lead nor stand for election, nil when it may.
func (t *Transport) silent() error {
	if why := t.out.Load(); why != nil {
		return *why
	}
	if h := t.attached(); h != nil && h.DiskStalled() {
		return errDiskStalled
	}
	return nil
}

// KeepOut makes this member take no part in its group: it calls nobody and answers nobody, until
// KeepOut is called with nil.
func (t *Transport) KeepOut(why error) {
	if why == nil {
		t.out.Store(nil)
	} else {
		t.out.Store(&why)
	}
}

func (t *Transport) Consumer() <-chan raft.RPC { return t.consume }

func (t *Transport) LocalAddr() raft.ServerAddress { return raft.ServerAddress(t.opts.Address) }

// EncodePeer implements raft.Transport. Raft compares candidates and masters by what
// this returns, and keeps it with its vote: so it is the id, which does not change with
// the address.
func (t *Transport) EncodePeer(id raft.ServerID, _ raft.ServerAddress) []byte { return []byte(id) }

func (t *Transport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

func (t *Transport) SetHeartbeatHandler(fn func(raft.RPC)) { t.beat.Store(&fn) }

// Close ends all calls in both directions and all connections. Later ones fail.
func (t *Transport) Close() error {
	t.mu.Lock()
	peers := t.peers
	t.peers, t.closed = nil, true
	t.mu.Unlock()
	t.cancel()
	for _, p := range peers {
		p.drop()
	}
	return nil
}

// Snapshots returns how many snapshots were sent to and received from other members.
func (t *Transport) Snapshots() (sent, received int64) { return t.sent.Load(), t.received.Load() }

// sender is who this member says it is.
func (t *Transport) sender(to raft.ServerID) *v1.RaftSender {
	s := &v1.RaftSender{ReplicaSet: t.opts.ReplicaSet, From: t.opts.ID, To: string(to)}
	if h := t.attached(); h != nil {
		s.ClusterId, s.From, s.Group = h.ClusterID(), h.Identity(), h.Group()
	}
	return s
}

// writer is sender for those who are sent entries or a snapshot, or asked for a vote.
func (t *Transport) writer(to raft.ServerID) *v1.RaftSender {
	s := t.sender(to)
	if h := t.attached(); h != nil {
		h.Written().tell(s)
	}
	return s
}

// heartbeatStretches keeps heartbeats small. A member that is more masters behind compares logs when entries come.
const heartbeatStretches = 8

// heartbeatSender is sender with the latest masters of what is applied here.
func (t *Transport) heartbeatSender(to raft.ServerID) *v1.RaftSender {
	s := t.sender(to)
	if h := t.attached(); h != nil {
		w := h.WrittenApplied()
		w.Stretches = w.Stretches[max(0, len(w.Stretches)-heartbeatStretches):]
		w.tell(s)
	}
	return s
}

func header(id string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(id)}
}

// hand gives a message of another member to Raft. The channel gets the answer, unless
// the transport is closed first.
func (t *Transport) hand(ctx context.Context, command any, r io.Reader) (<-chan raft.RPCResponse, error) {
	ch := make(chan raft.RPCResponse, 1)
	select {
	case t.consume <- raft.RPC{Command: command, Reader: r, RespChan: ch}:
		return ch, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-t.ctx.Done():
		return nil, errClosed
	}
}
