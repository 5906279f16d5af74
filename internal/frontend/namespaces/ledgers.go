package namespaces

import (
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/access/quota"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// fnReport takes a report to the ledger of a namespace. It reads no rows. It is a function of the store because the
// store already elects one master for a bucket, and the router finds it. A report without a number only asks for the usage.
//
//	arguments   reportVersion | quota.Report | namespace
//	result      quota.Grant
const fnReport = "namespace.report"

// reportVersion changes with the list of resources.
const reportVersion = 3

const (
	// countTime bounds a count of a namespace's tasks.
	countTime = time.Minute
	// keepLedger is how long the unused ledger of an unknown namespace stays. This node may not have read it yet.
	keepLedger = time.Minute
)

type ledger struct {
	*quota.Ledger
	used time.Duration
}

// ledgerIsDown reports whether the replica set that keeps a namespace's ledger can have no master.
func (s *Service) ledgerIsDown(namespace string) bool {
	return s.router.CheckMajority(s.queues.NamespaceBucket(namespace)) != nil
}

// grantAlone answers a report from a ledger on this node, while the real one is down. known is what that has said last, or nil.
func (s *Service) grantAlone(namespace string, p *quota.Report, known *quota.Amounts) (*quota.Grant, error) {
	g, err := s.grant(namespace, p, known)
	return &g, err
}

// send is the caller's side of fnReport.
func (s *Service) send(ctx context.Context, namespace string, p *quota.Report) (*quota.Grant, error) {
	args, err := binary.Append([]byte{reportVersion}, binary.BigEndian, p)
	if err != nil {
		return nil, err
	}
	result, err := s.router.Call(ctx, s.queues.NamespaceBucket(namespace), router.CallMR, fnReport, append(args, namespace...))
	if err != nil {
		return nil, s.queues.StoreError(err)
	}
	g := &quota.Grant{}
	_, err = binary.Decode(result, binary.BigEndian, g)
	return g, err
}

// answer is fnReport.
func (s *Service) answer(_ *storage.View, args []byte) ([]byte, error) {
	if len(args) == 0 || args[0] != reportVersion {
		return nil, rows.Corrupt("arguments of " + fnReport)
	}
	var p quota.Report
	n, err := binary.Decode(args[1:], binary.BigEndian, &p)
	if err != nil {
		return nil, err
	}
	g, err := s.grant(string(args[1+n:]), &p, nil)
	if err != nil {
		return nil, err
	}
	return binary.Append(nil, binary.BigEndian, &g)
}

func (s *Service) grant(namespace string, p *quota.Report, known *quota.Amounts) (quota.Grant, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ledgers == nil {
		return quota.Grant{}, reason.New(codes.Unavailable, reason.NotReady, nil, "the node is starting")
	}
	now := s.now()
	l := s.ledgers[namespace]
	if l == nil {
		l = &ledger{Ledger: quota.NewLedger(now)}
		s.ledgers[namespace] = l
	}
	l.used = now
	if p.Number == 0 {
		return quota.Grant{Usage: l.Usage(now)}, nil
	}
	g := l.Answer(now, p)
	if known != nil {
		l.Assume(*known)
	}
	if l.BeginCount(now) {
		s.background(func() { s.recount(namespace, l) })
	}
	return g, nil
}

func (s *Service) recount(namespace string, l *ledger) {
	ctx, cancel := context.WithTimeout(s.ctx, countTime)
	defer cancel()
	u, err := s.queues.Usage(ctx, namespace)
	if err != nil {
		s.logger.Debug("cannot count the tasks of a namespace", "namespace", namespace, "err", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var found quota.Amounts
	setStored(&found, u)
	if err == nil {
		found = l.Complete(found, u.Outage == nil)
	}
	l.EndCount(s.now(), found, err == nil)
}

// count sets the stored resources in a.
func (s *Service) count(ctx context.Context, namespace string, a *quota.Amounts) error {
	u, err := s.queues.Usage(ctx, namespace)
	setStored(a, u)
	return cmp.Or(err, u.Outage)
}

func setStored(a *quota.Amounts, u fanout.Usage) {
	a[quota.Queues], a[quota.Tasks], a[quota.Bytes] = u.Queues, u.Tasks, u.Bytes
	a[quota.Partitions], a[quota.StickyQueues] = u.Partitions, u.StickyQueues
}

func (s *Service) dropIdleLedgers() {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.ledgers, func(name string, l *ledger) bool { return s.all()[name] == nil && s.now()-l.used > keepLedger })
}
