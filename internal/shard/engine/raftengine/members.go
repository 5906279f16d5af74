package raftengine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

// change waits for the right to change the members and returns a function that gives it back.
func (e *Engine) change(ctx context.Context) (done func(), err error) {
	if e.opts.Transport == nil {
		return nil, &shard.Error{Code: shard.InvalidConfig, Reason: "this is a single node; give it a cluster configuration to make it a member of a group"}
	}
	// The lock is a channel rather than a mutex, so that waiting for it can be cancelled.
	select {
	case e.members <- struct{}{}:
		return func() { <-e.members }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-e.stop:
		return nil, errClosed()
	}
}

// asMaster runs one change of the members, if this member is the master.
func (e *Engine) asMaster(ctx context.Context, do func(*mastership) error) error {
	done, err := e.change(ctx)
	if err != nil {
		return err
	}
	defer done()
	if err := e.failure(); err != nil {
		return err
	}
	// Mastership is checked after the wait, during which it may have been lost.
	m := e.lead.master.Load()
	if m == nil {
		return e.notMaster()
	}
	return do(m)
}

// await waits for a future of Raft and converts its error into one of the store.
func (e *Engine) await(ctx context.Context, f raft.Future) error {
	// Raft's futures know no context. The channel has room for the result, so the goroutine ends
	// even if the caller has left.
	outcome := make(chan error, 1)
	go func() { outcome <- e.endAtStop(f).Error() }()
	var err error
	select {
	case err = <-outcome:
	case <-ctx.Done():
		return ctx.Err()
	}
	switch {
	case err == nil:
		return nil
	case e.failure() != nil:
		return e.failure()
	case errors.Is(err, raft.ErrNotLeader):
		return e.notMaster()
	case errors.Is(err, raft.ErrLeadershipLost):
		return &shard.Error{Code: shard.OutcomeUnknown, Reason: "mastership was lost before the change was replicated", Master: e.knownMaster()}
	case errors.Is(err, raft.ErrRaftShutdown):
		return errClosed()
	case errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return &shard.Error{Code: shard.Overloaded, Reason: "another membership change is in progress", Err: err}
	}
	return &shard.Error{Code: shard.InvalidConfig, Err: err}
}

// enqueue returns how long a change may wait for the one before it.
func enqueue(ctx context.Context) time.Duration {
	const most = 30 * time.Second
	if at, ok := ctx.Deadline(); ok {
		return max(min(time.Until(at), most), time.Millisecond)
	}
	return most
}

func (e *Engine) servers() []raft.Server { return e.raft.GetConfiguration().Configuration().Servers }

func (e *Engine) Bootstrap(ctx context.Context, members []engine.Member) error {
	self := -1
	ids := make(map[string]bool, len(members))
	for i, m := range members {
		if m.ID == "" || m.Address == "" || ids[m.ID] {
			return &shard.Error{Code: shard.InvalidConfig, Reason: fmt.Sprintf("member %q at %q: IDs and addresses must be non-empty and unique", m.ID, m.Address)}
		}
		ids[m.ID] = true
		if m.ID == e.id() {
			self = i
		}
	}
	switch {
	case self < 0:
		return &shard.Error{Code: shard.InvalidConfig, Reason: fmt.Sprintf("this member, %s, is not among the members of the new group", e.id())}
	case !members[self].Voter:
		return &shard.Error{Code: shard.InvalidConfig, Reason: "the first member of a group must have a vote"}
	case len(members) > engine.MaxMembers:
		return tooMany()
	}
	if !e.bootstrapped() {
		// All members are asked before anything is created. If one of them belongs to a replica set
		// already, a second one must not appear beside it. That includes the case that it is this
		// member that has lost its data.
		for i, m := range members {
			if i == self {
				continue
			}
			if _, err := e.identify(ctx, nil, m); err != nil {
				return err
			}
		}
	}
	if err := e.bootstrapSelf(ctx, members[self], ids); err != nil {
		return err
	}
	// The others are added one by one by the master, and not listed in the first entry. So this
	// member never depends on the vote of one that has no data yet.
	m, err := e.awaitMastership(ctx)
	if err != nil {
		return err
	}
	for i, member := range members {
		if i == self {
			continue
		}
		if err := e.addMember(ctx, m, member); err != nil {
			return fmt.Errorf("the group exists; member %s at %s was not added: %w", member.ID, member.Address, err)
		}
	}
	return nil
}

// bootstrapSelf makes this member a replica set of one. It does nothing if this member belongs to a
// replica set whose members are all in ids, because then an earlier call was interrupted.
func (e *Engine) bootstrapSelf(ctx context.Context, self engine.Member, ids map[string]bool) error {
	done, err := e.change(ctx)
	if err != nil {
		return err
	}
	defer done()
	for _, s := range e.servers() {
		if name := raftrpc.NameOf(string(s.ID)); !ids[name] {
			return &shard.Error{Code: shard.NonEmpty, Reason: fmt.Sprintf("the group already has a member %s", name)}
		}
	}
	if e.bootstrapped() {
		return nil
	}
	// This member is in no replica set, but has data of one: in quarantine, or because a master has
	// begun to fill it.
	if e.Group() != "" {
		return foreignData(e.id())
	}
	if e.ClusterID() == "" {
		if err := e.SetClusterID(uuid.NewString()); err != nil {
			return err
		}
	}
	// The id distinguishes this replica set from any other, even one with the same members. It is
	// stored before the first entry, so that there is never an entry without it.
	if err := e.updateMeta(func(m *meta) { m.Group = uuid.NewString() }); err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	err = e.raft.BootstrapCluster(groupOfOne(e.Identity(), serverAddress(self, e.Identity()))).Error()
	if errors.Is(err, raft.ErrCantBootstrap) {
		return &shard.Error{Code: shard.NonEmpty, Reason: "this member was part of a group before, or is being added to one"}
	}
	if err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	if err := e.updateMeta(func(m *meta) { m.Started = true }); err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	e.publishSoon()
	return e.electNow()
}

// serverAddress returns the address under which Raft's configuration lists a member.
func serverAddress(m engine.Member, identity string) raft.ServerAddress {
	return raftrpc.ServerAddress(m.Address, identity, m.Voter)
}

func (e *Engine) publishSoon() { e.lead.poke() }

// awaitMastership waits until this member is the master.
func (e *Engine) awaitMastership(ctx context.Context) (*mastership, error) {
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for {
		if m := e.lead.master.Load(); m != nil {
			return m, nil
		}
		if err := e.failure(); err != nil {
			return nil, err
		}
		if e.knownMaster() != "" {
			// Another member has won the election, so there is no point in waiting.
			return nil, e.notMaster()
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-e.stop:
			return nil, errClosed()
		}
	}
}

func tooMany() error {
	return &shard.Error{Code: shard.InvalidConfig, Reason: fmt.Sprintf("a group can have at most %d members", engine.MaxMembers)}
}

// AddMember implements engine.Group. It only records that the member is wanted. reconcileMembers
// does the rest, even if the caller has gone by then.
func (e *Engine) AddMember(ctx context.Context, m engine.Member) error {
	if m.ID == "" || m.Address == "" || len(m.ID) > 255 || len(m.Address) > 255 {
		return &shard.Error{Code: shard.InvalidConfig, Reason: "a member's ID and address must each be 1 to 255 bytes"}
	}
	var at *mastership
	if err := e.asMaster(ctx, func(m *mastership) error { at = m; return nil }); err != nil {
		return err
	}
	// This runs without the membership lock: catching up can take minutes, and must not block other changes.
	return e.addMember(ctx, at, m)
}

func (e *Engine) addMember(ctx context.Context, at *mastership, m engine.Member) error {
	// The member is asked before the right to change members is taken, because it may not answer
	// for a long time. Other changes must not wait for it.
	identity := ""
	if _, known := e.server(m.ID); !known {
		var err error
		if identity, err = e.identify(ctx, at, m); err != nil {
			return err
		}
	}
	err := e.asMaster(ctx, func(*mastership) error { return e.wantMember(ctx, m, identity) })
	if err != nil {
		return err
	}
	return e.awaitMember(ctx, at, m)
}

// identify asks a member that is to be added for its identity, until it answers or this member is
// no longer the master. at is nil if it is not the master yet. A member with the data of another
// replica set is refused, because its data would be overwritten.
func (e *Engine) identify(ctx context.Context, at *mastership, m engine.Member) (string, error) {
	// Without a mastership the channel stays nil, and its case below never fires.
	var lost chan struct{}
	if at != nil {
		lost = at.lost
	}
	for {
		identity, group, err := e.opts.Transport.Identify(m.ID, m.Address)
		if err == nil && group != "" && group != e.Group() {
			return "", foreignData(m.ID)
		}
		if err == nil {
			return identity, nil
		}
		select {
		case <-time.After(askPause):
		case <-lost:
			return "", e.notMaster()
		case <-e.stop:
			return "", errClosed()
		case <-ctx.Done():
			return "", &shard.Error{Code: shard.UnreachableReplica, Reason: fmt.Sprintf("member %s did not answer: %v", m.ID, err), Err: ctx.Err()}
		}
	}
}

func foreignData(member string) error {
	return &shard.Error{Code: shard.NonEmpty, Reason: fmt.Sprintf("member %s has the data of another group; see \"switchyard recover\", or start it with an empty data directory if that data is no longer needed", member)}
}

// askPause is the pause between two questions to a member that does not answer.
const askPause = 50 * time.Millisecond

// wantMember commits to Raft's configuration that a member is wanted: under which address, and
// whether it should vote.
func (e *Engine) wantMember(ctx context.Context, m engine.Member, identity string) error {
	servers := e.servers()
	var now *raft.Server
	for i := range servers {
		if raftrpc.NameOf(string(servers[i].ID)) == m.ID {
			now = &servers[i]
		} else if raftrpc.AddressOf(servers[i].Address) == m.Address {
			return &shard.Error{Code: shard.InvalidConfig, Reason: fmt.Sprintf("member %s already uses the address %s", raftrpc.NameOf(string(servers[i].ID)), m.Address)}
		}
	}
	switch {
	case now != nil:
		identity = string(now.ID)
	// The member was known when addMember looked, so it was not asked for its identity, and has
	// been removed since.
	case identity == "":
		return &shard.Error{Code: shard.Overloaded, Reason: fmt.Sprintf("member %s was removed a moment ago", m.ID)}
	case len(servers) >= engine.MaxMembers:
		return tooMany()
	}
	if identity == e.Identity() && !m.Voter {
		return &shard.Error{Code: shard.InvalidConfig, Reason: "the master cannot give up its own vote; hand over first"}
	}
	address := serverAddress(m, identity)
	if now != nil && now.Address == address {
		return nil
	}
	// A new member never starts with a vote. It has no log yet, and a majority that depends on it
	// could commit nothing until it has caught up. If the member votes already, Raft changes
	// nothing but the address.
	return e.await(ctx, e.raft.AddNonvoter(raft.ServerID(identity), address, 0, enqueue(ctx)))
}

// awaitMember waits until a member has a vote, or has none, as requested.
func (e *Engine) awaitMember(ctx context.Context, at *mastership, m engine.Member) error {
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	e.reconcileNow()
	for {
		// The configuration decides, not the outcome of one particular change: reconcileMembers
		// makes the change, and repeats it if it fails.
		s, known := e.server(m.ID)
		if !known {
			return &shard.Error{Code: shard.InvalidConfig, Reason: fmt.Sprintf("member %s was removed while it was being added", m.ID)}
		}
		if (s.Suffrage == raft.Voter) == m.Voter {
			return nil
		}
		select {
		case <-tick.C:
		case <-at.lost:
			return e.notMaster()
		case <-e.stop:
			return errClosed()
		case <-ctx.Done():
			// The request stays in the configuration and will be completed. The caller only learns
			// what it is waiting for.
			match, contact := e.opts.Transport.Progress(string(s.ID), at.term)
			if contact.IsZero() {
				return &shard.Error{Code: shard.UnreachableReplica, Reason: fmt.Sprintf("member %s is not responding; it has joined the group and will become a voter once it has caught up", m.ID), Err: ctx.Err()}
			}
			return &shard.Error{Code: shard.OutOfSync, Reason: fmt.Sprintf("member %s is at log entry %d of %d; it will become a voter once it has caught up", m.ID, match, e.raft.LastIndex()), Err: ctx.Err()}
		}
	}
}

// server returns the member of a name. While one that lost its data is being replaced there are
// two, and the later one counts.
func (e *Engine) server(name string) (found raft.Server, ok bool) {
	for _, s := range e.servers() {
		if raftrpc.NameOf(string(s.ID)) == name {
			found, ok = s, true
		}
	}
	return found, ok
}

// Bounds of a hand-over: the number of attempts, and how long it waits for what is in flight.
const (
	handOverTries  = 3
	settleTimeout  = 5 * time.Second
	acceptingPause = 5 * time.Millisecond
)

// rename gives the only member of a replica set the id and the address of its transport. This
// happens when a single node is started with the configuration of a cluster for the first time.
func (e *Engine) rename(at position) error {
	id := raftrpc.NewIdentity(e.opts.Transport.ID())
	members, _, err := loadConfig(e.rows.Load().db)
	if err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	last, err := e.log.LastIndex()
	if err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	// The rows may lag behind the log, so the latest configuration can be in either.
	term := at.term
	for i := at.index + 1; i <= last; i++ {
		var l raft.Log
		if err := e.log.GetLog(i, &l); err != nil {
			return &shard.Error{Code: shard.StoreFailed, Err: err}
		}
		if l.Type == raft.LogConfiguration {
			members = raft.DecodeConfiguration(l.Data)
		}
		term = l.Term
	}
	old := e.meta.Load().MemberID
	if len(members.Servers) != 1 {
		return badDirectory(e.dir, "it belongs to member %s of its group, not to %s", raftrpc.NameOf(old), e.opts.Transport.ID())
	}
	switch found := string(members.Servers[0].ID); {
	case raftrpc.NameOf(found) == e.opts.Transport.ID():
		id = found // a crash came after the entry below and before meta.json was written
	case found == old:
		// Raft is not running yet, and this member alone is the majority. So the entry can be
		// written directly, and counts as committed.
		entry := raft.Log{
			Index: last + 1, Term: term, Type: raft.LogConfiguration, AppendedAt: e.opts.Now(),
			Data: raft.EncodeConfiguration(groupOfOne(id, serverAddress(engine.Member{Address: e.opts.Transport.Address(), Voter: true}, id))),
		}
		if err := errors.Join(e.log.StoreLog(&entry), e.log.Sync()); err != nil {
			return &shard.Error{Code: shard.StoreFailed, Err: err}
		}
		e.opts.Logger.Info("converting a single node into a group member", "member", e.opts.Transport.ID())
	default:
		return badDirectory(e.dir, "it belongs to member %s of its group, not to %s", raftrpc.NameOf(old), e.opts.Transport.ID())
	}
	if err := e.updateMeta(func(m *meta) { m.MemberID, m.Group = id, uuid.NewString() }); err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	return nil
}
