package alerts

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/net/sockets"
)

const (
	// storeTime bounds the description of the store.
	storeTime = 5 * time.Second
	// longestRound is above the time between two rounds in which every call times out.
	longestRound = 20 * time.Second
	// farewellTime bounds the last calls of a node that stops.
	farewellTime = 500 * time.Millisecond
)

// Node is the node on which a Monitor runs.
type Node interface {
	// Report describes it without asking the store or other nodes.
	Report(context.Context) Report
	Ready() bool
	ClockAhead() time.Duration
	DescribeStore(context.Context) (*v1.DescribeStoreResponse, error)
	// Peers returns the names of the other nodes that should be running.
	Peers() []string
	// HasData reports whether one of them is a member of a replica set with a disk of its own.
	HasData(peer string) bool
	// Call passes a message to Monitor.Answer on one of them. The code Unimplemented stands for an older release.
	Call(ctx context.Context, peer string, message []byte) ([]byte, error)
}

// Options of New.
type Options struct {
	Node Node
	// Name and Cluster say where messages come from.
	Name, Cluster string
	// Console is the URL of the console's first page, or empty.
	Console string
	// File keeps the ledger between restarts, unless it is empty.
	File    string
	Network sockets.Network
	// Clock dates and signs messages, and says what has expired; nil for the machine's.
	Clock  *clustertime.Clock
	Logger *slog.Logger
}

// Monitor is one node's part in sending alerts, and a prometheus.Collector. It is safe for concurrent use.
type Monitor struct {
	o       Options
	client  *http.Client
	metrics *metrics
	// These have a value when the settings have changed, when other nodes should hear of the ledger, and when it should be saved.
	configured, news, unsaved chan struct{}
	requests                  sync.WaitGroup

	mu       sync.Mutex
	settings Settings
	ledger   *ledger
	// own has the fields of this node's standing that a round finds out.
	own      standing
	stopping bool
	peers    map[string]*peer
	restarts restarts
	outlets  map[string]*outlet // by the IDs of receivers
	// lastBeat is when the last heartbeat began, and beating says that it has not ended.
	lastBeat            time.Time
	beating, beatFailed bool
}

// New returns a monitor, for Run. It answers other nodes at once.
func New(o Options, s Settings) *Monitor {
	newID := func() string { return strings.ToLower(rand.Text()[:16]) }
	m := &Monitor{
		o: o, client: newClient(o.Network), metrics: newMetrics(),
		configured: make(chan struct{}, 1), news: make(chan struct{}, 1), unsaved: make(chan struct{}, 1),
		ledger: newLedger(newID), own: standing{Node: o.Name, Run: newID()}, peers: map[string]*peer{}, outlets: map[string]*outlet{},
		restarts: restarts{},
	}
	m.Configure(s)
	m.load()
	return m
}

// Configure replaces the settings.
func (m *Monitor) Configure(s Settings) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.settings = s
	outlets := map[string]*outlet{}
	for _, r := range s.Receivers {
		out := m.outlets[r.id()]
		if out == nil {
			out = &outlet{}
		}
		out.receiver = r
		outlets[r.id()] = out
	}
	m.outlets = outlets
	signal(m.configured)
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Run watches until ctx ends, and then lets another node take over. Without a URL, it does nothing.
func (m *Monitor) Run(ctx context.Context) {
	stopSaving := m.keepSaving()
	defer stopSaving()
	defer m.client.CloseIdleConnections()
	last := time.Now()
	m.mu.Lock()
	m.lastBeat = last // A node that keeps crashing must not seem alive.
	m.mu.Unlock()
	var next <-chan time.Time
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
			continue
		case <-m.news:
			m.exchange(ctx, false)
			continue
		case <-m.configured:
		case <-next:
		}
		next = nil
		if s := m.current(); s.active() {
			next = time.After(s.round())
			began := time.Now()
			// A node that was paused has not seen what happened meanwhile.
			m.round(ctx, s, min(began.Sub(last), longestRound))
			last = began
		}
	}
	m.requests.Wait()
	m.sayFarewell(context.WithoutCancel(ctx))
}

func (m *Monitor) current() Settings {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.settings
}

func (m *Monitor) sayFarewell(ctx context.Context) {
	m.mu.Lock()
	m.stopping = true
	m.own.Sends = false
	active := m.settings.active()
	m.mu.Unlock()
	if active {
		ctx, cancel := context.WithTimeout(ctx, farewellTime)
		defer cancel()
		m.exchange(ctx, false)
	}
}

func (m *Monitor) round(ctx context.Context, s Settings, elapsed time.Duration) {
	m.mu.Lock()
	sent := m.own.Sends
	m.mu.Unlock()
	nodes := m.exchange(ctx, sent)
	own := m.elect(nodes)
	if own.Sends && !sent {
		m.o.Logger.Info("this node now sends the alerts")
		nodes = m.exchange(ctx, true)
	}
	var verdict evaluation
	if own.Sends {
		verdict = evaluate(m.survey(ctx, nodes, own.Isolated))
	}
	if ctx.Err() != nil {
		return // Calls have failed only because this node stops.
	}
	m.mu.Lock()
	before := m.ledger.version
	sends := own.Sends && m.sendsNow()
	if sends {
		m.ledger.observe(verdict, s, m.o.Clock.Now().UTC(), elapsed)
	}
	var receivers []string
	for id := range m.outlets {
		receivers = append(receivers, id)
	}
	m.ledger.sweep(receivers, sends, elapsed)
	changed := m.ledger.version != before
	m.mu.Unlock()
	if changed {
		signal(m.unsaved)
	}
	// Other nodes hear of an incident before the receivers do, so that its end is sent even if this node is lost.
	if changed && sends {
		m.exchange(ctx, false)
	}
	m.dispatch(ctx)
}

// elect updates this node's standing after it has called the others.
func (m *Monitor) elect(others []surveyed) standing {
	var missed []string
	for _, n := range others {
		if n.unreachable {
			missed = append(missed, n.name)
		}
	}
	isolated := 2*len(missed) > len(others)+1 && !m.o.Node.Ready()
	clockWrong := m.o.Node.ClockAhead().Abs() > clustertime.Tolerance
	m.mu.Lock()
	defer m.mu.Unlock()
	m.own.Missed = missed
	m.own.Isolated = isolated
	m.own.Restarted = slices.ContainsFunc(m.restarts.of(m.o.Name, time.Now()), func(ago time.Duration) bool { return ago < settledAfter })
	m.own.ClockWrong = clockWrong
	m.own.Sends = m.best()
	return m.own
}

// standing returns this node's. The caller holds mu, as for the next two.
func (m *Monitor) standing() standing {
	s := m.own
	s.Active = m.settings.active() && !m.stopping
	s.Sends = s.Sends && s.Active
	s.Webhooks = len(m.outlets) > 0
	s.Digest = m.ledger.digest()
	for _, out := range m.outlets {
		s.Failing = s.Failing || out.failing(m.settings)
	}
	for _, p := range m.peers {
		if p.present(m.settings) && slices.Contains(p.standing.Missed, s.Node) {
			s.MissedBy++
		}
	}
	return s
}

// best reports whether no node that this one hears of outranks it.
func (m *Monitor) best() bool {
	own := m.standing()
	for _, p := range m.peers {
		if p.present(m.settings) && p.standing.outranks(own) {
			return false
		}
	}
	return own.Active
}

// sendsNow reports whether this node is the sender, and no other has claimed that with a better right since its last round.
func (m *Monitor) sendsNow() bool { return m.own.Sends && m.best() }

func (m *Monitor) survey(ctx context.Context, others []surveyed, isolated bool) survey {
	m.mu.Lock()
	self := surveyed{name: m.o.Name, restarts: m.restarts.of(m.o.Name, time.Now())}
	m.mu.Unlock()
	s := survey{isolated: isolated}
	if !isolated {
		ctx, cancel := context.WithTimeout(ctx, storeTime)
		defer cancel()
		self.report = new(m.o.Node.Report(ctx))
		s.store, s.storeErr = m.o.Node.DescribeStore(ctx)
	}
	s.nodes = append([]surveyed{self}, others...)
	s.now = m.o.Clock.Now()
	return s
}
