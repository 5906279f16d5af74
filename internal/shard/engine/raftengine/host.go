package raftengine

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

func (e *Engine) Identity() string { return e.meta.Load().MemberID }

// id returns this member's name. Everything except Raft knows it by that, not by its identity.
func (e *Engine) id() string { return raftrpc.NameOf(e.Identity()) }

func (e *Engine) Group() string {
	if m := e.meta.Load(); m.Started || m.Quarantined {
		return m.Group
	}
	return ""
}

func (e *Engine) Claim() engine.Claim {
	if e.raftUp.Load() == nil {
		return engine.Claim{Group: e.Group()}
	}
	return e.Status().Claim()
}

// Adopt implements raftrpc.Host. It is called before the first entries of a master are accepted.
// From then on this member may have confirmed entries, so a start that finds an empty log must
// treat that as a loss.
func (e *Engine) Adopt(clusterID, group string) error {
	if clusterID != "" {
		if err := e.SetClusterID(clusterID); err != nil {
			return err
		}
	}
	known := ""
	err := e.updateMeta(func(m *meta) {
		// A member that has entries keeps the id of its replica set. The comparison below then
		// refuses any other.
		if !m.Started {
			m.Group = group
		}
		known = m.Group
		m.Started, m.Several = true, true
	})
	if err != nil {
		e.fail(err)
		return e.failure()
	}
	if known != group {
		return badDirectory(e.dir, "it has the data of group %q, not of %q", known, group)
	}
	return nil
}

// SetClusterID records the cluster that this member belongs to, if none is recorded yet. It fails
// with InvalidConfig if it is another one.
func (e *Engine) SetClusterID(id string) error {
	if id == "" || len(id) > 255 {
		return &shard.Error{Code: shard.InvalidConfig, Reason: "a cluster ID must be 1 to 255 bytes"}
	}
	known := ""
	// The check runs inside the update, so that two callers with different IDs cannot both succeed.
	err := e.updateMeta(func(m *meta) {
		if m.ClusterID == "" {
			m.ClusterID = id
		}
		known = m.ClusterID
	})
	if err != nil {
		e.fail(err)
		return e.failure()
	}
	if known != id {
		return badDirectory(e.dir, "it belongs to cluster %s, not to %s", known, id)
	}
	return nil
}

// Keepalive implements raftrpc.Host. A heartbeat that changes neither the term nor the master may
// bypass Raft's main goroutine, which may be waiting for the disk. Any other one must go through
// it.
func (e *Engine) Keepalive(term uint64) bool {
	r := e.raftUp.Load()
	if r == nil || r.State() != raft.Follower || r.CurrentTerm() != term {
		return false
	}
	_, id := r.LeaderWithID()
	return id != ""
}

func (e *Engine) Leads(term uint64) bool {
	r := e.raftUp.Load()
	return r == nil || r.State() == raft.Leader && r.CurrentTerm() == term
}

// Installing implements raftrpc.Host. While a snapshot from another member is being installed, this
// one must not take its own, because Raft would then record the older of the two as its newest.
func (e *Engine) Installing(ctx context.Context) (done func(), err error) {
	select {
	case e.snapping <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-e.stop:
		return nil, errClosed()
	}
	// Checked after the wait, which may have been long.
	if err := e.failure(); err != nil {
		<-e.snapping
		return nil, err
	}
	e.snaps.setInstalling(true)
	return func() {
		e.snaps.setInstalling(false)
		<-e.snapping
	}, nil
}
