package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// checkSet returns NO_SUCH_REPLICASET when the router does not know a replica set.
func (s *Service) checkSet(name string) error {
	if known := s.router.RouteAll(); !slices.Contains(known, name) {
		slices.Sort(known)
		return noSet(name, known)
	}
	return nil
}

// changeSet calls fn with the master of a replica set that there is.
func (s *Service) changeSet(ctx context.Context, name string, fn func(context.Context, v1.StorageServiceClient) error) error {
	if err := s.checkSet(name); err != nil {
		return err
	}
	return s.router.OnMaster(ctx, name, fn)
}

// retry repeats what may be done more than once, when it is not known whether it was done.
func (s *Service) retry(ctx context.Context, do func() error) error {
	call := pace.Call{Retrier: s.retrier}
	for {
		if err := do(); !errors.Is(err, shard.OutcomeUnknown) || !call.Again(ctx, err) {
			call.End(err)
			return err
		}
	}
}

func (s *Service) UpdateReplicaSet(ctx context.Context, req *v1.UpdateReplicaSetRequest) (*v1.UpdateReplicaSetResponse, error) {
	return unary(ctx, func(ctx context.Context) (*v1.UpdateReplicaSetResponse, error) {
		if req.Weight == nil && req.Locked == nil {
			return nil, invalid("set a weight or a lock")
		}
		if req.Weight != nil {
			if err := checkWeight(req.GetName(), req.GetWeight()); err != nil {
				return nil, err
			}
		}
		set := func(ctx context.Context, c v1.StorageServiceClient) (err error) {
			if req.Weight != nil {
				_, err = c.SetWeight(ctx, &v1.SetWeightRequest{Weight: req.GetWeight()})
			}
			if err == nil && req.Locked != nil {
				_, err = c.SetLock(ctx, &v1.SetLockRequest{Locked: req.GetLocked()})
			}
			return err
		}
		err := s.retry(ctx, func() error { return s.changeSet(ctx, req.GetName(), set) })
		if err == nil {
			if req.Weight != nil {
				s.journal.changed("The weight of %s was set to %v", req.GetName(), req.GetWeight())
			}
			if req.Locked != nil {
				s.journal.changed("Replica set %s was %s", req.GetName(), map[bool]string{true: "locked", false: "unlocked"}[req.GetLocked()])
			}
			s.log.Info("replica set changed", "replica_set", req.GetName(), "change", req.String())
		}
		return &v1.UpdateReplicaSetResponse{}, err
	})
}

func (s *Service) RemoveReplicaSet(ctx context.Context, req *v1.RemoveReplicaSetRequest) (*v1.RemoveReplicaSetResponse, error) {
	return unary(ctx, func(ctx context.Context) (*v1.RemoveReplicaSetResponse, error) {
		if err := s.needsCluster(); err != nil {
			return nil, err
		}
		name := req.GetName()
		known, err := s.knownSets(ctx)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(known, name) {
			return nil, noSet(name, known)
		}
		p := s.lookAt(ctx, known)
		others, names, err := s.usedNames(ctx, p, without(known, name))
		if err != nil {
			return nil, err
		}
		if err := s.checkDrained(ctx, name, p); err != nil {
			return nil, err
		}
		if err := s.tellSets(ctx, others, &v1.ForgetReplicaSetRequest{ReplicaSet: name, Generation: names.generations[name]}); err != nil {
			return nil, err
		}
		// Other nodes have its nodes in mind too, because they may come back. An earlier removal may have
		// been told by a clock that was ahead.
		old, _ := s.members.Entry(removedEntry + name)
		if err := s.members.Publish(removedEntry+name, []byte{1}, max(old.Version+1, uint64(time.Now().UnixMilli()))); err != nil {
			s.log.Warn("cannot notify other nodes that a replica set was removed", "replica_set", name, "err", err)
		}
		s.forget(name)
		s.journal.changed("Replica set %s was removed", name)
		s.log.Info("replica set removed", "replica_set", name)
		return &v1.RemoveReplicaSetResponse{}, nil
	})
}

// removedEntry and the name of a replica set are the key of the entry that it was removed.
const removedEntry = "removed-set/"

// RemovedSet returns the replica set of which an entry says that it was removed. Whoever keeps nodes in
// mind that are gone forgets those of the set.
func RemovedSet(f membership.Entry) (set string, ok bool) {
	return strings.CutPrefix(f.Key, removedEntry)
}

// checkDrained makes sure that a replica set owns no bucket: the others must own all, and the
// nodes of the set must be stopped, because masters would remember it again.
func (s *Service) checkDrained(ctx context.Context, name string, p *places) error {
	var there, left, nowhere []shard.BucketID
	for b := shard.BucketID(1); uint32(b) <= s.router.BucketCount(); b++ {
		elsewhere := false
		here := false
		for _, at := range p.at[b] {
			if at.set == name && (at.state == shard.Sent || at.state == shard.Garbage) {
				left = append(left, b)
			} else if at.set == name {
				here = true
			} else if at.state.CanRead() {
				elsewhere = true
			}
		}
		switch {
		case here:
			there = append(there, b)
		case !elsewhere:
			nowhere = append(nowhere, b)
		}
	}
	switch {
	case len(there) > 0:
		return &plain{&shard.Error{Code: shard.NonEmpty, ReplicaSet: name, Bucket: there[0]}, fmt.Sprintf(
			"replica set %[1]s has %[2]d buckets; drain it with: switchyard shard weight %[1]s 0, and wait until switchyard shard info shows no buckets on it", name, len(there))}
	case len(left) > 0:
		return &plain{&shard.Error{Code: shard.TransferIsInProgress, ReplicaSet: name, Bucket: left[0]}, fmt.Sprintf(
			"replica set %s is still deleting the rows of %d buckets that have moved away; try again in a few seconds", name, len(left))}
	case len(nowhere) > 0 && !wasRemoved(s.router.Info(ctx), name): // it had none when it was removed
		return &plain{&shard.Error{Code: shard.NonEmpty, ReplicaSet: name, Bucket: nowhere[0]}, fmt.Sprintf(
			"replica set %s does not answer and may own %d buckets that no other replica set has; start its nodes and drain it first", name, len(nowhere))}
	}
	if up := s.nodesOf(name); len(up) > 0 {
		return misconfigured(name, "it owns no buckets, but its nodes are still running; stop %s, then remove it", strings.Join(nodeNames(up), ", "))
	}
	return nil
}

// nodesOf returns the nodes with storage of a replica set that are alive.
func (s *Service) nodesOf(set string) (out []membership.Node) {
	for _, n := range s.nodes() {
		if n.Roles.Has(membership.Storage) && n.ReplicaSet == set {
			out = append(out, n)
		}
	}
	return out
}
