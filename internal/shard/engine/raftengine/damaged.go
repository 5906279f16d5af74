package raftengine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

// A member with damaged data is rebuilt only when the others can spare it; see quarantine.go. Until
// then it does as much as is safe. The others rely on what it has promised them, and no promise is in
// its rows: they are in the log, which has the entries that it confirmed, and in the store of its vote.
//
//	damaged are          the member
//	its rows             takes part in Raft with its log and its vote, and applies nothing
//	its log or its vote  stays out: each of its answers could break a promise
//
// So a member without rows is an ordinary member to Raft, and all that Raft guarantees holds. It takes no
// snapshots, because they are made of rows, and so its log is not cut. It must not be the master for long,
// because a master answers from its rows. Yet it can be the only one that has the latest entries. It
// therefore stands for election when nobody else has been elected for a while, and hands over to a member
// that has all entries then.

// part is how much of its data a member uses.
type part int

const (
	partAll     part = iota
	partLog          // the log and the vote
	partNothing      // nothing; it takes no part in its group
)

// ailment is what Open has found out about damaged data when it tries again with less of it.
type ailment struct {
	part   part
	reason string
	// group is the group that data belongs to of which nothing is used, "" when that cannot be read.
	group string
	// hopeless says that the rows were tried although they are damaged, and cannot even be opened.
	hopeless bool
	// spared says that the last attempt has found that the data is not needed.
	spared bool
}

const (
	// askAgain is the pause between two questions whether this member can be spared.
	askAgain = 500 * time.Millisecond
	// startAsks is for how many elections a start asks before it goes on with damaged data. The
	// others may have to elect a master first.
	startAsks = 5
	// holdBack is for how many elections a member without rows leaves elections to the others.
	holdBack = 10
	// passOnTries is for how many elections in all such a member tries to hand over before it uses its
	// rows all the same.
	passOnTries = 50
	// maxReason bounds what meta.json says about damage.
	maxReason = 500
)

// errSpared ends a try of Open when the others are a majority without this member.
var errSpared = damage(errors.New("the other members can rebuild this one"))

// errNothingLeft says that there is neither a log nor a row, as when the power fails before a new member has
// its first entry. Then nobody has to be asked, since nothing is given up.
var errNothingLeft = errors.New("no data is left")

// retreat decides how Open goes on when the data is damaged, as err says. It reports whether to try again,
// with less of the data or without it.
func (e *Engine) retreat(err error) bool {
	a := e.ail
	switch {
	case e.opts.Transport == nil || !isDamage(err) || !e.hasOthers():
		return false
	// The data is not needed: the others have it, or there is none. The member starts afresh at once.
	case errors.Is(err, errSpared), errors.Is(err, errNothingLeft):
		if errors.Is(err, errNothingLeft) {
			a.reason = shorten(err.Error())
		}
		if err := e.markForQuarantine(); err != nil {
			e.opts.Logger.Error("the damaged data cannot be marked for quarantine", "error", err)
			return false
		}
		*a = ailment{spared: true}
		return true
	case a.part == partNothing:
		return false
	}
	// Each attempt uses less of the data, so this ends after a few of them.
	a.part++
	a.reason = shorten(err.Error())
	if m := e.meta.Load(); m != nil && m.Damage != "" {
		a.hopeless = m.Trying
		if !m.Trying {
			a.reason = m.Damage // nothing new was found
		}
	}
	return true
}

func shorten(reason string) string {
	reason = strings.ToValidUTF8(strings.ReplaceAll(reason, errDamaged.Error()+": ", ""), "?")
	if len(reason) > maxReason {
		reason = strings.ToValidUTF8(reason[:maxReason], "") + "…"
	}
	return reason
}

// openLogOnly opens the log and the vote. Rows in memory, which stay empty, stand in for the damaged ones.
func (e *Engine) openLogOnly(ctx context.Context) error {
	m, dir := e.meta.Load(), e.dir
	// Raft goes on from the newest snapshot, of which it needs no more than the place in the log.
	var at position
	if s := e.snaps.newest; s != nil {
		at = position{index: s.Index, term: s.Term}
	}
	e.snaps.withheld = true
	must := at
	if found, err := (&recovery{fs: e.fs}).rowsAt(e.fs.PathJoin(dir, m.rowsName())); err == nil && found.index > must.index {
		must = found
	}
	if err := e.openStandIn(); err != nil {
		return err
	}
	if err := e.openLog(e.fs.PathJoin(dir, logDir), must); err != nil {
		return fmt.Errorf("the log in %s cannot be opened: %w", e.fs.PathJoin(dir, logDir), err)
	}
	// It says which entries are committed, and must not be given up, without the rows that tell it otherwise.
	if err := e.openNote(e.fs.PathJoin(dir, logDir)); err != nil {
		return err
	}
	if err := errors.Join(e.dropStaleLog(at), e.checkReach(dir, at)); err != nil {
		return err
	}
	last, err := e.log.LastIndex()
	if err != nil {
		return err
	}
	if last == 0 && (at.index == 0 || at.index > m.Base) {
		return damage(fmt.Errorf("the log in %s is empty, but it previously held commands", e.fs.PathJoin(dir, logDir)))
	}
	if has, need := max(last, at.index), max(must.index, m.Base); has < need {
		// These entries were confirmed to the others, and only the rows hold them.
		return damage(fmt.Errorf("the log ends at entry %d, but the damaged rows are at entry %d", has, need))
	}
	if err := e.askAtStart(ctx); err != nil {
		return err
	}
	// From now on each start does this, also when the damage does not show at once.
	if err := e.updateMeta(func(m *meta) { m.Damage, m.Trying = e.ail.reason, false }); err != nil {
		return err
	}
	if err := e.runWithoutRows(at); err != nil {
		return err
	}
	e.opts.Logger.Error("this member's rows are damaged, and the others have no majority without it; it keeps its log and its vote but serves no requests until they can rebuild it", "reason", e.ail.reason)
	return nil
}

// openNothing makes the engine of a member that takes no part in its group. Its data stays as it is. The
// member answers the others, so that nobody takes it for an empty one.
func (e *Engine) openNothing(ctx context.Context) error {
	// If both files are unreadable, nothing says who this member was. It then needs a new identity, under which
	// it has promised nothing.
	known := &meta{MemberID: raftrpc.NewIdentity(e.opts.Transport.ID())}
	for _, name := range []string{metaName, metaCopyName} {
		if m, err := readMeta(e.fs, e.fs.PathJoin(e.dir, name)); err == nil {
			known = m
			break
		}
	}
	e.ail.group = known.Group
	e.meta.Store(&meta{
		Format: min(max(known.Format, firstFormat), int(feature.Newest)), ClusterID: e.opts.ClusterID, BucketCount: e.opts.BucketCount, MemberID: known.MemberID,
		// No master has this group, so all refuse to add this member or to replace it.
		Group: "damaged data of " + known.MemberID, Started: true, Several: true, Others: known.Others,
	})
	if err := e.askAtStart(ctx); err != nil {
		return err
	}
	// Raft needs a log, snapshots and rows to run at all. These are in memory, so that the files on disk stay
	// untouched.
	var err error
	if e.snaps, err = openSnapshots(vfs.NewMem(), snapshotDir); err != nil {
		return err
	}
	if err := e.openStandIn(); err != nil {
		return err
	}
	if err := e.openLog("", position{}); err != nil {
		return err
	}
	if err := e.runWithoutRows(position{}); err != nil {
		return err
	}
	e.opts.Logger.Error("this member's data is damaged, and the intact members have no majority; it stays out of service and leaves its data in place", "reason", e.ail.reason, "help", e.wayOut())
	return nil
}

func (e *Engine) openStandIn() (err error) {
	r := &rows{dir: rowsDir, gone: make(chan struct{})}
	if r.db, err = pebble.Open(r.dir, e.pebbleOptions(vfs.NewMem(), r)); err != nil {
		return err
	}
	e.rows.Store(r)
	return nil
}

func (e *Engine) runWithoutRows(at position) error {
	db := e.rows.Load().db
	if err := e.opts.Machine.Reset(pebblerows.NewReader(db, false)); err != nil {
		return err
	}
	e.fsm = newFSM(e, db, at, nil)
	return e.startRaft(at)
}

// others returns where the other members are or may be, by name.
func (e *Engine) others() map[string]string {
	all := e.opts.Transport.Others()
	if all == nil {
		all = make(map[string]string)
	}
	// At the start, this node may not have met any other one. Then the members of the last run count, even if
	// some of them have moved since.
	if m := e.meta.Load(); m != nil {
		for _, other := range parseMembers(m.Others) {
			all[other.ID] = other.Address
		}
	}
	delete(all, e.opts.Transport.ID())
	return all
}

// othersOf returns what meta.json says about the other members.
func othersOf(members []raft.Server, self string) string {
	var text strings.Builder
	for _, s := range members {
		if name := raftrpc.NameOf(string(s.ID)); name != self {
			fmt.Fprintf(&text, "%s %s\n", raftrpc.AddressOf(s.Address), name)
		}
	}
	return text.String()
}

// parseMembers reads what othersOf has written.
func parseMembers(text string) (members []engine.Member) {
	for line := range strings.Lines(text) {
		address, name, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		members = append(members, engine.Member{ID: name, Address: address})
	}
	return members
}

// canBeSpared asks the others whether one of them is the master and can do without this member.
func (e *Engine) canBeSpared() bool {
	group := e.ail.group
	if m := e.meta.Load(); m != nil && e.ail.part != partNothing {
		group = m.Group
	}
	var yes atomic.Bool
	var asking sync.WaitGroup
	// This member may not know who the master is. It asks all in parallel, so that their timeouts do not add up.
	for name, address := range e.others() {
		asking.Go(func() {
			if e.opts.Transport.CanSpare(name, address, group) {
				yes.Store(true)
			}
		})
	}
	asking.Wait()
	return yes.Load()
}

// askAtStart is ask while the others may have to elect a master first.
func (e *Engine) askAtStart(ctx context.Context) error {
	return e.ask(ctx, e.opts.timeForElections(startAsks))
}

// ask gives the others some time to say that they can spare this member, and returns errSpared then.
func (e *Engine) ask(ctx context.Context, atMost time.Duration) error {
	timeout := time.NewTimer(atMost)
	defer timeout.Stop()
	for len(e.others()) > 0 {
		if e.canBeSpared() {
			return errSpared
		}
		select {
		case <-time.After(askPause):
		case <-timeout.C:
			return nil
		case <-e.stop:
			return errClosed()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// askToBeSpared asks the others again and again, and ends the engine when they can rebuild this member.
func (e *Engine) askToBeSpared() {
	defer e.background.Done()
	tick := time.NewTicker(askAgain)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-e.stop:
			return
		}
		if e.failure() == nil && e.ask(context.Background(), askAgain) == errSpared {
			e.leave()
			return
		}
	}
}

// leave ends the engine of a damaged member that the others can spare at this moment.
func (e *Engine) leave() {
	var err error
	if e.ail.part == partNothing {
		// It has no file open, and its next start may not know whom to ask.
		if err = e.markForQuarantine(); err == nil {
			err = e.quarantine()
		}
	} else {
		// Open files cannot be quarantined. The next start asks again, before it has heard where the others are now.
		seen, servers := e.opts.Transport.Others(), slices.Clone(e.servers())
		for i, s := range servers {
			if address := seen[raftrpc.NameOf(string(s.ID))]; address != "" {
				servers[i].Address = raftrpc.ServerAddress(address, string(s.ID), raftrpc.WantsVote(s))
			}
		}
		err = e.updateMeta(func(m *meta) { m.Others = cmp.Or(othersOf(servers, e.id()), m.Others) })
	}
	e.fail(errors.Join(damage(fmt.Errorf("the other members can now rebuild this member's damaged data: %s", e.damageNow())), err))
}

// damageNow says what is known to be damaged, "" for nothing.
func (e *Engine) damageNow() string {
	if e.ail.part != partAll {
		return e.ail.reason
	}
	return e.meta.Load().Damage
}

func (e *Engine) HoldsBack() bool {
	r := e.raftUp.Load()
	if e.ail.part != partLog || r == nil {
		return false
	}
	heard := r.LastContact()
	// After a start there has been no contact yet. Intact members still get their full head start in the election.
	if heard.Before(e.began) {
		heard = e.began
	}
	return time.Since(heard) < e.opts.timeForElections(holdBack)
}

// passOn hands over what a member without rows was elected for: Raft brings the others up to date, and
// those that have no rows either refuse. When nobody takes over, all that is left may be damaged. Then
// this member goes on with the rows that it has, for as long as they can be read.
//
// The attempts of all its terms add up. On a busy machine or a poor network, no single term may last long enough.
func (e *Engine) passOn() {
	term := e.raft.CurrentTerm()
	since := time.Now()
	tried := func() time.Duration {
		before := since
		since = time.Now()
		return time.Duration(e.passingOn.Add(int64(since.Sub(before))))
	}
	defer tried()
	for e.Leads(term) && e.failure() == nil {
		for _, s := range e.servers() {
			if s.Suffrage != raft.Voter || string(s.ID) == e.Identity() {
				continue
			}
			// A transfer ends by itself within three election timeouts, unless Raft is stopped meanwhile.
			ctx, cancel := context.WithTimeout(context.Background(), 4*e.opts.ElectionTimeout)
			err := e.transfer(ctx, term, s, false)
			cancel()
			if err == nil {
				return
			}
		}
		// The decision to use damaged rows is stored before the restart, which would otherwise try the same again.
		if tried() > e.opts.passOnFor && e.Leads(term) && !e.ail.hopeless {
			if err := e.updateMeta(func(m *meta) { m.Trying = true }); err != nil {
				e.fail(err)
				return
			}
			e.fail(errors.New("this member's rows are damaged, and no intact member has taken over; it will use the readable rows on restart"))
			return
		}
		select {
		case <-time.After(askPause):
		case <-e.stop:
			return
		}
	}
}

// wayOut says what a person can do when the others will never be a majority with data again.
func (e *Engine) wayOut() string {
	return "start the missing members; if most members no longer have intact data, stop them all and recover from the best copy; " +
		"to find out whether any of this node's copy can be salvaged, run: switchyard recover " + e.dir + " --repair"
}

// damageWarning says what is wrong with the data of this member and what it waits for, "" when nothing is.
func (e *Engine) damageWarning() string {
	m, kept := e.meta.Load(), e.quarantined()
	switch {
	case e.ail.part == partNothing:
		return fmt.Sprintf("this member's data is damaged. The member stays out of service and leaves its data in place until a majority of intact members can rebuild it; %s (%s)", e.wayOut(), e.ail.reason)
	case e.ail.part == partLog:
		return fmt.Sprintf("this member's rows are damaged. It keeps its log and its vote, and will be rebuilt once the others have a majority without it (%s)", e.ail.reason)
	case m.Damage != "" && !m.Trying:
		return fmt.Sprintf("this member's rows are damaged. It is stopping, so that the others can rebuild it after its restart (%s)", m.Damage)
	case m.Damage != "":
		return fmt.Sprintf("this member's rows are damaged, and no other member has a better copy, so it serves what is readable; if this persists, restore a backup, or see: switchyard recover --help (%s)", m.Damage)
	case kept != "" && !e.bootstrapped():
		return fmt.Sprintf("this member's damaged data is kept in %s until the member is rebuilt; if the others have lost their data too, stop this node and run: switchyard recover %s", kept, kept)
	}
	return ""
}

// pass takes note of entries without applying them, for a member that does not use its rows.
func (f *fsm) pass(logs []*raft.Log) []any {
	for _, l := range logs {
		if l.Index > f.at.index {
			f.at.index, f.at.term = l.Index, l.Term
		}
		// Only a master with rows logs commands, so one has taken over.
		if l.Type == raft.LogCommand {
			f.e.passingOn.Store(0)
		}
	}
	f.appliedTerm.Store(f.at.term)
	f.applied.Store(f.at.index)
	// Raft panics unless it gets one response per entry.
	return make([]any, len(logs))
}
