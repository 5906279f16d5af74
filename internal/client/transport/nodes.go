package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/internal/net/link"
)

// NodesOptions configure Nodes.
type NodesOptions struct {
	// Resolver finds the addresses of Target.
	Resolver resolver.Builder
	Target   resolver.Target
	// Link has the options of each connection but for its dialer, which is made of Dial and TLS. TLS can be nil.
	Link link.ClientOptions
	Dial func(address string) link.Dialer
	TLS  func() *tls.Config
	// GRPC takes the calls while no address has a connection, and waits for one.
	GRPC    *grpc.ClientConn
	Renewal Renewal // can be nil
}

// Nodes makes calls over link to several addresses. A call goes to the node that its Route names, if that is among them and
// healthy, and otherwise where package balance sends it.
type Nodes struct {
	o        NodesOptions
	balancer *balance.Balancer // has the endpoints that are connected
	// named has these by the names of their nodes.
	named atomic.Pointer[map[string]*endpoint]
	// guess is the last hint that named one node, for queues without a hint of their own.
	guess Route

	start   sync.Once
	begun   context.Context // ends once an address has a connection, or none is to be expected soon
	begin   context.CancelFunc
	life    context.Context
	end     context.CancelFunc
	running sync.WaitGroup
	lookup  chan struct{} // asks for the addresses to be resolved again

	mu        sync.Mutex
	endpoints map[string]*endpoint
}

// firstDial is how long the first calls wait for a connection before they try gRPC, which can go through a proxy.
const firstDial = time.Second

// NewNodes returns Nodes that connect at their first call.
func NewNodes(o NodesOptions) (*Nodes, error) {
	c := balance.DefaultConfig()
	c.FailFast = nil
	c.SuccessBias = 1
	c.OnAdd = func(n *balance.Node) { n.Value().(*endpoint).node.Store(n) }
	b, err := balance.New(c)
	if err != nil {
		return nil, err
	}
	n := &Nodes{o: o, balancer: b, endpoints: map[string]*endpoint{}, lookup: make(chan struct{}, 1)}
	n.life, n.end = context.WithCancel(context.Background())
	n.named.Store(&map[string]*endpoint{})
	return n, nil
}

// Close ends all connections. Calls in progress fail.
func (n *Nodes) Close() error {
	n.end()
	n.start.Do(n.open) // so that it cannot run beside Wait
	n.running.Wait()
	n.balancer.Close()
	return nil
}

// open starts the resolver. It runs once, at the first call or in Close.
func (n *Nodes) open() {
	n.begun, n.begin = context.WithTimeout(n.life, firstDial)
	if n.life.Err() != nil {
		return
	}
	n.running.Go(func() {
		r, err := n.o.Resolver.Build(n.o.Target, addresses{nodes: n}, resolver.BuildOptions{DisableServiceConfig: true})
		if err != nil {
			n.begin() // gRPC reports it.
			return
		}
		defer r.Close()
		for {
			select {
			case <-n.lookup:
				r.ResolveNow(resolver.ResolveNowOptions{})
			case <-n.life.Done():
				return
			}
		}
	})
}

// resolveAgain has the target resolved again. gRPC's resolver for DNS does that at most every 30 s.
func (n *Nodes) resolveAgain() {
	select {
	case n.lookup <- struct{}{}:
	default:
	}
}

// addresses takes the results of the resolver.
type addresses struct {
	resolver.ClientConn
	nodes *Nodes
}

func (a addresses) ReportError(error) { a.nodes.begin() }

func (a addresses) UpdateState(s resolver.State) error {
	listed := map[string]bool{}
	for _, e := range append(s.Endpoints, resolver.Endpoint{Addresses: s.Addresses}) {
		for _, address := range e.Addresses {
			listed[address.Addr] = true
		}
	}
	if len(listed) == 0 {
		a.nodes.begin()
		return errors.New("no addresses") // The resolver tries again.
	}
	n := a.nodes
	n.update(func() {
		for address, e := range n.endpoints {
			if !listed[address] {
				e.unlisted.Store(true)
				delete(n.endpoints, address)
			}
		}
		for address := range listed {
			if n.endpoints[address] == nil {
				e := newEndpoint(n, address)
				n.endpoints[address] = e
				n.running.Go(e.stayConnected)
			}
		}
	})
	return nil
}

// update changes the endpoints, and then shows callers those that are connected.
func (n *Nodes) update(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
	var connected []balance.Endpoint
	named := map[string]*endpoint{}
	tried := true
	for address, e := range n.endpoints {
		tried = tried && e.tried
		if e.connected {
			connected = append(connected, balance.Endpoint{Address: address, Value: e})
			named[e.name] = e
		}
	}
	delete(named, "")
	n.named.Store(&named)
	_ = n.balancer.Update(connected) // The addresses are distinct.
	if tried || connected != nil {
		n.begin()
	}
}

func (n *Nodes) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	return n.InvokeFor(ctx, nil, method, args, reply, opts...)
}

// InvokeFor is Invoke for a call to the queue of route, which may be nil.
//
// It tries the hinted node, then the balancer's choice, then gRPC. It goes on to the next only if the request was certainly not
// sent, so it never repeats a call that may have taken effect.
func (n *Nodes) InvokeFor(ctx context.Context, route *Route, method string, args, reply any, opts ...grpc.CallOption) error {
	n.start.Do(n.open)
	if n.begun.Err() == nil {
		select {
		case <-n.begun.Done():
		case <-ctx.Done():
		}
	}
	if route != nil {
		defer n.guess.adopt(route, route.owners.Load())
	}
	if e := n.hinted(route, args); e != nil {
		err := e.invoke(ctx, method, args, reply, opts)
		if failed(err) {
			// If the node is still the owner, the others will say so.
			route.forget()
			n.guess.forget()
		}
		if !link.NotSent(err) {
			return err
		}
	}
	if p, err := n.balancer.Pick(); err == nil {
		err := p.Value().(*endpoint).invoke(ctx, method, args, reply, opts)
		p.Done(outcome(err))
		if !link.NotSent(err) {
			return err
		}
	}
	return n.o.GRPC.Invoke(ctx, method, args, reply, opts...)
}

func (n *Nodes) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return n.o.GRPC.NewStream(ctx, desc, method, opts...)
}

// hinted returns the endpoint that hints name for a request, or nil.
func (n *Nodes) hinted(route *Route, request any) *endpoint {
	if route == nil {
		return nil
	}
	name := cmp.Or(route.owner(request), n.guess.owner(request))
	e := (*n.named.Load())[name]
	if e == nil && name != "" {
		n.resolveAgain() // It may be a new node.
	}
	if e == nil || e.avoided() {
		return nil
	}
	return e
}

// failed reports whether another node might have done better.
func failed(err error) bool {
	code := status.Code(err)
	return code == codes.Unavailable || code == codes.DeadlineExceeded || (err != nil && reason.Of(err) == reason.Overloaded)
}

func outcome(err error) balance.Outcome {
	switch {
	case failed(err):
		return balance.Failure
	case status.Code(err) == codes.Canceled:
		return balance.Ignored
	}
	return balance.Success
}
