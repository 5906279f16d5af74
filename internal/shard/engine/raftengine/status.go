package raftengine

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

func (e *Engine) Status() engine.Status {
	s := engine.Status{
		State: engine.Replica, Applied: e.fsm.applied.Load(), Logged: e.raft.LastIndex(), Committed: e.raft.CommitIndex(),
		SnapshotAt: e.snaps.newestIndex(), Copy: e.copy(), LogBytes: e.logged.Load(), Member: e.id(), Members: e.memberList(),
		Group: e.Group(), Former: parseMembers(e.meta.Load().Former),
		Level: e.meta.Load().level(), Migrating: e.meta.Load().Migrating,
		Started: e.began, Elected: *e.metrics.elections.Load(), SyncTime: time.Duration(e.metrics.syncAverage.Load()),
		Failovers: *e.metrics.failovers.Load(),
	}
	l := e.leadership()
	s.Master, s.Term = l.Master, l.Term
	switch {
	case l.Here:
		s.State = engine.Master
	case len(s.Members) == 0:
		s.State, s.Voteless = engine.Starting, true
		s.Warning, s.WarningCode = engine.WarningNoGroup, shard.LowRedundancy
		if e.snaps.isInstalling() {
			s.Warning = engine.WarningCatchingUp // the members come with the copy
		}
	default:
		s.Warning, s.WarningCode = e.outside()
		s.Voteless = s.Warning != ""
		if s.Master == "" && !s.Voteless {
			if s.Warning = e.refusalWarning(); s.Warning != "" {
				s.WarningCode = shard.StoreFailed
			}
		}
	}
	s.Incomplete = s.Voteless
	s.InFlight, s.InFlightBytes = e.queue.inFlight()
	// These come last because they replace an earlier warning: a member whose disk fails needs
	// attention first.
	disk := e.stallWarning()
	s.DiskStalled = disk != ""
	if disk = cmp.Or(disk, e.roomWarning()); disk != "" {
		s.Warning, s.WarningCode = disk, shard.DiskFull
		if s.DiskStalled {
			s.WarningCode = shard.StoreFailed
		}
	}
	if bad := e.badTable.Load(); bad != nil && disk == "" {
		s.Warning, s.WarningCode = *bad+"; see docs/recovery.md#a-table-of-the-rows-is-damaged", shard.StoreFailed
	}
	if w := e.damageWarning(); w != "" {
		// The disk comes first, because it may be why the damage is not repaired.
		if disk != "" {
			w = disk + "; " + w
		} else {
			s.WarningCode = shard.StoreFailed
		}
		s.Warning, s.Incomplete = w, true
		if e.meta.Load().Damage == "" || e.ail.part != partAll {
			s.State = engine.Damaged
		}
	}
	if e.closing.Load() {
		s.State = engine.Closed
	}
	if f := e.failed.Load(); f != nil {
		s.State, s.Err = engine.Failed, f
	}
	return s
}

// copy identifies the copy if the rows were taken over from another member. When members compare
// their rows, a copy is not an independent witness.
func (e *Engine) copy() string {
	m := e.meta.Load()
	if m.Base == 0 {
		return ""
	}
	return fmt.Sprintf("%s/%d", m.MemberID, m.Base)
}

// outside says why this member has no vote although it should, or returns "".
func (e *Engine) outside() (string, shard.Code) {
	for _, s := range e.servers() {
		if string(s.ID) == e.Identity() {
			if s.Suffrage != raft.Voter && raftrpc.WantsVote(s) {
				return engine.WarningCatchingUp, shard.LowRedundancy
			}
			return "", 0
		}
	}
	// The master calls only members. The entry that has added this one is then still to come.
	if e.knownMaster() != "" && time.Since(e.raft.LastContact()) < e.opts.HeartbeatTimeout {
		return engine.WarningCatchingUp, shard.LowRedundancy
	}
	return "this member is no longer part of its group", shard.StoreFailed
}

// memberList returns the members, with what the master knows about them.
func (e *Engine) memberList() []engine.Member {
	servers := e.servers()
	m := e.lead.master.Load()
	list := make([]engine.Member, 0, len(servers))
	for _, s := range servers {
		member := engine.Member{ID: raftrpc.NameOf(string(s.ID)), Identity: string(s.ID), Address: raftrpc.AddressOf(s.Address), Voter: s.Suffrage == raft.Voter, HoldsForgotten: e.meta.Load().holdsForgotten(string(s.ID))}
		if m != nil && string(s.ID) != e.Identity() && e.opts.Transport != nil {
			match, contact := e.opts.Transport.Progress(string(s.ID), m.term)
			member.Acknowledged, member.Silent = match, -1 // never heard yet
			if !contact.IsZero() {
				member.Silent = max(time.Since(contact), 0)
			}
			rebuild, copied := e.opts.Transport.Rebuild(string(s.ID))
			member.Rebuild = rebuild.Rebuild
			if !copied && !member.Voter && raftrpc.WantsVote(s) { // The log alone may do.
				member.Rebuild.Phase = engine.RebuildCatchingUp
			}
		}
		// While a member that lost its data is being replaced, Raft has two servers of that name.
		// The later one counts.
		if i := slices.IndexFunc(list, func(m engine.Member) bool { return m.ID == member.ID }); i >= 0 {
			list[i] = member
		} else {
			list = append(list, member)
		}
	}
	return list
}
