package node

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

// The limits of what other nodes can make a witness remember.
const maxWitnessedSets, maxLineage = 4096, 256

// witness remembers the watermarks of all replica sets in PostgreSQL, whatever the node's roles. Package pgengine says what for.
type witness struct {
	v1.UnimplementedWitnessServiceServer
	n    *Member
	dial []grpc.DialOption
	// joined is closed when the node has tried its seeds.
	joined chan struct{}
	// conns are by address, and belong to the caller of exchange.
	conns map[string]*grpc.ClientConn

	mu   sync.Mutex
	sets map[string]*pgengine.Watermarks
}

func newWitness(n *Member, dial []grpc.DialOption) *witness {
	return &witness{n: n, dial: dial, joined: make(chan struct{}), conns: map[string]*grpc.ClientConn{}, sets: map[string]*pgengine.Watermarks{}}
}

func (w *witness) watermarks(set string) *pgengine.Watermarks {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.sets[set]
	if m == nil {
		m = new(pgengine.Watermarks)
		if len(w.sets) < maxWitnessedSets && len(set) <= membership.MaxName {
			w.sets[set] = m
		}
	}
	return m
}

// forget drops the watermarks of a replica set that was removed, whose name may be used again.
func (w *witness) forget(set string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.isOwn(set) {
		delete(w.sets, set)
	}
}

func (w *witness) isOwn(set string) bool { return w.n.Storage != nil && set == w.n.config.ReplicaSet }

func (w *witness) ExchangeMarks(_ context.Context, req *v1.ExchangeMarksRequest) (*v1.ExchangeMarksResponse, error) {
	if req.GetClusterId() != w.n.config.ClusterID {
		return nil, status.Error(codes.FailedPrecondition, "this node belongs to another cluster")
	}
	watermarks := w.watermarks(req.GetReplicaSet())
	addWatermarks(watermarks, req.GetMarks())
	resp := &v1.ExchangeMarksResponse{Marks: encodeWatermarks(watermarks)}
	if w.isOwn(req.GetReplicaSet()) {
		if s := w.n.Storage.Status(); s.State == engine.Master {
			resp.Leads = s.Group
		}
	}
	return resp, nil
}

// exchange is pgengine.Options.Exchange.
func (w *witness) exchange(ctx context.Context, former []string) pgengine.Answers {
	c := w.n.config
	watermarks := w.watermarks(c.ReplicaSet)
	names := map[string]string{}
	for _, address := range former {
		names[address] = ""
	}
	for _, n := range w.n.Members.View().Nodes() {
		if n.Supports() >= feature.Fourth {
			names[n.InternalAddress] = n.Name
		}
	}
	delete(names, w.n.Address())
	addresses := slices.Collect(maps.Keys(names))
	replies, errs := make([]*v1.ExchangeMarksResponse, len(addresses)), make([]error, len(addresses))
	var asking sync.WaitGroup
	for i, address := range addresses {
		req := &v1.ExchangeMarksRequest{ClusterId: c.ClusterID, ReplicaSet: c.ReplicaSet}
		// A trial on a copy of the database must not stop the cluster of the original.
		if names[address] != "" {
			req.Marks = encodeWatermarks(watermarks)
		}
		if conn, err := w.connect(address); err == nil {
			asking.Go(func() {
				replies[i], errs[i] = v1.NewWitnessServiceClient(conn).ExchangeMarks(ctx, req)
				addWatermarks(watermarks, replies[i].GetMarks())
			})
		}
	}
	asking.Wait()
	answers := pgengine.Answers{Masters: map[string]string{}}
	var working []string
	for i, address := range addresses {
		late := status.Code(errs[i]) == codes.DeadlineExceeded
		answers.Late = answers.Late || (late && names[address] != "")
		if lineage := replies[i].GetLeads(); lineage != "" {
			answers.Masters[cmp.Or(names[address], address)] = lineage
		}
		// After a refusal, a connection would fail without trying until its pause is over.
		if errs[i] == nil || late {
			working = append(working, address)
		}
	}
	w.keep(working)
	return answers
}

func (w *witness) connect(address string) (conn *grpc.ClientConn, err error) {
	if conn = w.conns[address]; conn == nil {
		if conn, err = grpc.NewClient("passthrough:///"+address, w.dial...); err == nil {
			w.conns[address] = conn
		}
	}
	return conn, err
}

// keep closes the connections to all other addresses.
func (w *witness) keep(addresses []string) {
	for address, conn := range w.conns {
		if !slices.Contains(addresses, address) {
			_ = conn.Close() // It has no calls.
			delete(w.conns, address)
		}
	}
}

func encodeWatermarks(watermarks *pgengine.Watermarks) (all []*v1.JournalMark) {
	for _, m := range watermarks.All() {
		all = append(all, &v1.JournalMark{Lineage: m.Lineage, Seq: m.Seq, Term: m.Term, Writer: m.Writer})
	}
	return all
}

func addWatermarks(watermarks *pgengine.Watermarks, all []*v1.JournalMark) {
	for _, m := range all {
		if len(m.GetLineage()) <= maxLineage {
			watermarks.Add(pgdb.Watermark{Lineage: m.GetLineage(), Position: pgdb.Position{Seq: m.GetSeq(), Term: m.GetTerm(), Writer: m.GetWriter()}})
		}
	}
}
