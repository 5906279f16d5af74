package raftrpc

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

// wire is a connection with large buffers towards the replica. Once it is dead it loses everything, and tells nobody.
type wire struct {
	net.Conn
	pair     *pair
	buffered chan []byte
	closed   chan struct{}
	close    func()
	dead     atomic.Bool
	entries  atomic.Bool // it has carried a command
}

const wireCommand = "a command"

func (w *wire) Write(b []byte) (int, error) {
	time.Sleep(time.Microsecond) // so that what is sent later is also written later
	if bytes.Contains(b, []byte(wireCommand)) {
		w.entries.Store(true)
	}
	select {
	case w.buffered <- bytes.Clone(b):
		return len(b), nil
	case <-w.closed:
		return 0, io.ErrClosedPipe
	}
}

func (w *wire) deliver() {
	for {
		select {
		case b := <-w.buffered:
			if rate := w.pair.bytesPerSecond.Load(); rate > 0 {
				time.Sleep(time.Duration(len(b)) * time.Second / time.Duration(rate))
			}
			if !w.dead.Load() {
				_, _ = w.Conn.Write(b) // Read reports a closed connection.
			}
		case <-w.closed:
			return
		}
	}
}

func (w *wire) Read(b []byte) (int, error) {
	n, err := w.Conn.Read(b)
	if w.dead.Load() {
		<-w.closed
		return 0, io.ErrClosedPipe
	}
	return n, err
}

func (w *wire) Close() error {
	w.close()
	return w.Conn.Close()
}

// pair is a master that needs its only replica, with the timeouts of a node. It is for virtual time.
type pair struct {
	t              *testing.T
	master         *node
	listener       *bufconn.Listener
	bytesPerSecond atomic.Int64 // of each connection; 0 is no limit
	syncTime       atomic.Int64 // of the replica
	away           atomic.Bool  // new connections are dead too

	mu    sync.Mutex
	wires []*wire
}

type slowLog struct {
	*raft.InmemStore
	syncTime *atomic.Int64
}

func (l slowLog) StoreLogs(logs []*raft.Log) error {
	time.Sleep(time.Duration(l.syncTime.Load()))
	return l.InmemStore.StoreLogs(logs)
}

func startPair(t *testing.T) *pair {
	p := &pair{t: t, listener: bufconn.Listen(1 << 20)}
	t.Cleanup(func() { time.Sleep(time.Minute) }) // A bubble must not end while goroutines sleep.
	p.master = p.member("a", new(atomic.Int64))
	replica := p.member("b", &p.syncTime)
	server := grpc.NewServer(grpc.StaticStreamWindowSize(16<<20), grpc.StaticConnWindowSize(16<<20))
	replica.t.Register(server)
	go server.Serve(p.listener)
	t.Cleanup(server.Stop)

	r := p.master.raft.Load()
	require.NoError(t, r.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}}}).Error())
	<-r.LeaderCh()
	p.master.add(t, replica)
	p.write(0)
	time.Sleep(time.Second)
	return p
}

func (p *pair) member(id string, syncTime *atomic.Int64) *node {
	n := &node{id: id, cluster: "c1", fsm: &sums{}}
	n.group.Store(new(string))
	var err error
	n.t, err = New(Options{
		ID: id, ReplicaSet: "set-1", Address: id, HeartbeatTimeout: 1500 * time.Millisecond,
		DialOptions: []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(p.dial)},
	})
	require.NoError(p.t, err)
	n.t.Attach(n)
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(id)
	conf.Logger = hclog.NewNullLogger()
	conf.NoLegacyTelemetry = true
	// No election may hide the fault.
	conf.HeartbeatTimeout = 5 * time.Second
	conf.ElectionTimeout = 5 * time.Second
	conf.LeaderLeaseTimeout = 5 * time.Second
	store := raft.NewInmemStore()
	r, err := raft.NewRaft(conf, n.fsm, slowLog{store, syncTime}, store, raft.NewInmemSnapshotStore(), n.t)
	require.NoError(p.t, err)
	n.raft.Store(r)
	p.t.Cleanup(func() { n.stop(p.t) })
	return n
}

func (p *pair) dial(ctx context.Context, _ string) (net.Conn, error) {
	conn, err := p.listener.DialContext(ctx)
	if err != nil {
		return nil, err
	}
	w := &wire{Conn: conn, pair: p, buffered: make(chan []byte, 4096), closed: make(chan struct{})}
	w.close = sync.OnceFunc(func() { close(w.closed) })
	w.dead.Store(p.away.Load())
	go w.deliver()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wires = append(p.wires, w)
	return w, nil
}

func (p *pair) connections() []*wire {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.wires
}

// killEntries lets the connection for entries die, and leaves the one for heartbeats.
func (p *pair) killEntries() {
	for _, w := range p.connections() {
		if w.entries.Load() {
			w.dead.Store(true)
		}
	}
}

// write returns how long a command with so many further bytes has taken. It gives up after a minute, which Raft never does.
func (p *pair) write(padding int) time.Duration {
	began := time.Now()
	command := append([]byte(wireCommand), make([]byte, padding)...)
	done := make(chan error, 1)
	go func() { done <- p.master.raft.Load().Apply(command, 0).Error() }()
	select {
	case err := <-done:
		require.NoError(p.t, err)
	case <-time.After(time.Minute):
	}
	return time.Since(began)
}

func TestEntries_leaveADeadConnectionWithinSeconds(t *testing.T) {
	const target = 5 * time.Second
	for name, fault := range map[string]func(*pair) (took time.Duration){
		"it dies": func(p *pair) time.Duration {
			p.killEntries()
			return p.write(0)
		},
		"it dies before a large batch": func(p *pair) time.Duration {
			p.killEntries()
			return p.write(20 << 20)
		},
		"it dies while the disk is busy": func(p *pair) time.Duration {
			const busy = 4 * time.Second
			p.syncTime.Store(int64(busy))
			time.AfterFunc(busy-time.Second, func() {
				p.syncTime.Store(0)
				p.killEntries()
			})
			return p.write(0) - (busy - time.Second)
		},
		"the replica returns before two heartbeats time out": func(p *pair) time.Duration {
			p.away.Store(true)
			wires := p.connections()
			for _, w := range wires {
				w.dead.Store(true)
			}
			time.AfterFunc(2*time.Second, func() {
				p.away.Store(false)
				// The next heartbeat is answered with a reset.
				for _, w := range wires {
					if !w.entries.Load() {
						w.Close()
					}
				}
			})
			return p.write(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				assert.Less(t, fault(startPair(t)), target, "entries wait on a dead connection")
			})
		})
	}
}

func TestEntries_keepALiveConnectionThatIsSlow(t *testing.T) {
	for name, load := range map[string]func(*pair) (took time.Duration){
		"a slow disk": func(p *pair) time.Duration {
			p.syncTime.Store(int64(20 * time.Second))
			return p.write(0)
		},
		"a large batch on a slow link": func(p *pair) time.Duration {
			p.bytesPerSecond.Store(512 << 10)
			return p.write(10 << 20)
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				p := startPair(t)
				before := len(p.connections())
				assert.InDelta(t, 20, load(p).Seconds(), 1)
				assert.Len(t, p.connections(), before, "a connection was replaced")
			})
		})
	}
}

// slowInstaller takes all of a snapshot, and answers after some time.
type slowInstaller struct {
	v1.UnimplementedRaftServiceServer
	received func()
}

func (slowInstaller) Identify(context.Context, *v1.IdentifyRequest) (*v1.IdentifyResponse, error) {
	return &v1.IdentifyResponse{}, nil
}

func (s slowInstaller) InstallSnapshot(stream v1.RaftService_InstallSnapshotServer) error {
	for {
		if _, err := stream.Recv(); err != nil {
			s.received()
			return stream.SendAndClose(&v1.InstallSnapshotResponse{Success: true})
		}
	}
}

func TestSnapshot_waitsForItsInstallationOnlyWhileTheConnectionLives(t *testing.T) {
	const size = 12 << 20
	for name, c := range map[string]struct {
		bytesPerSecond int64
		install        time.Duration
		dies           bool
		wantSeconds    float64
	}{
		"a slow member":     {install: 5 * time.Minute, wantSeconds: 300},
		"a slow link":       {bytesPerSecond: size / 120, wantSeconds: 120},
		"a dead connection": {install: time.Second, dies: true, wantSeconds: 30},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				p := &pair{t: t, listener: bufconn.Listen(1 << 20)}
				t.Cleanup(func() { time.Sleep(time.Minute) })
				p.bytesPerSecond.Store(c.bytesPerSecond)
				server := grpc.NewServer(grpc.StaticStreamWindowSize(16<<20), grpc.StaticConnWindowSize(16<<20))
				v1.RegisterRaftServiceServer(server, slowInstaller{received: func() {
					p.connections()[0].dead.Store(c.dies)
					time.Sleep(c.install)
				}})
				go server.Serve(p.listener)
				t.Cleanup(server.Stop)
				sender, err := New(Options{ID: "a", ReplicaSet: "set-1", Address: "a", DialOptions: []grpc.DialOption{
					grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(p.dial),
				}})
				require.NoError(t, err)
				defer sender.Close()

				began := time.Now()
				request := &raft.InstallSnapshotRequest{Term: 1, LastLogIndex: 1, Size: size}
				send := func() error {
					return sender.InstallSnapshot("b", "b", request, new(raft.InstallSnapshotResponse), bytes.NewReader(make([]byte, size)))
				}
				err = send()
				assert.Equal(t, c.dies, err != nil, "%v", err)
				assert.InDelta(t, c.wantSeconds, time.Since(began).Seconds(), 2)
				assert.NoError(t, send(), "the next try has a live connection")
			})
		})
	}
}
