package raftengine

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
)

// A member whose data is damaged, or differs from that of the other members, is rebuilt by them.
// Its data is moved to a quarantine, and it starts as a new member with a new identity and an empty
// log. That happens only if its replica set has other members. The quarantined data is kept until
// the new member has a vote. Getting one takes a majority, so if the others have lost their data
// too, this copy is still there for an operator to recover.
//
// That the others can spare a member is true only at the moment when their master says so: the next disk may
// fail before the member has restarted. So this permission is never stored. A member that stops records its
// damage, and the process that moves the data is the one that has just asked.

const (
	// quarantineDir is the subdirectory for damaged data.
	quarantineDir = "damaged"
	// quarantinePart collects the data until all of it has been moved.
	quarantinePart = quarantineDir + ".part"
	// quarantineMark is a file that exists while the data is being moved. It contains the reason.
	quarantineMark = "quarantine"

	// markTimeout bounds how long a failed engine may take to record what it has found.
	markTimeout = 3 * time.Second
)

// errDamaged marks errors that mean that durable data is missing or has changed. A temporary
// condition, such as a full disk, is not damage.
var errDamaged = errors.New("damaged data")

func damage(err error) error { return fmt.Errorf("%w: %w", errDamaged, err) }

func isDamage(err error) bool {
	var p *fs.PathError
	if errors.As(err, &p) && p.Op == "read" && errors.Is(p, syscall.EIO) {
		return true // a part of the disk has become unreadable
	}
	return errors.Is(err, errDamaged) || errors.Is(err, wal.ErrCorrupt) || pebble.IsCorruptionError(err)
}

// rowsDamage marks an error of opening the rows in dir as damage if files are missing or too short.
// Pebble does not mark these errors, so the others are ruled out: those that the operating system
// reports with a number, and rows that a newer version of Pebble has written.
func rowsDamage(fsys vfs.FS, dir string, err error) error {
	var number syscall.Errno
	if errors.As(err, &number) && number != syscall.ENOENT && number != syscall.EIO {
		return err
	}
	// These rows are intact. If they counted as damaged, going back to an earlier version would
	// empty one member after the other.
	if _, newer := newerRows(fsys, dir); newer {
		return fmt.Errorf("%w; use the version of Switchyard that wrote them, or a newer one", err)
	}
	return damage(err)
}

func (e *Engine) Discard(reason error) error {
	if e.opts.Transport == nil || !e.hasOthers() {
		return &shard.Error{Code: shard.InvalidConfig, Reason: "no other member has a copy of this member's data"}
	}
	e.fail(damage(reason))
	return nil
}

// spared holds the members that the master has recently agreed to do without. They still answer
// until their process ends. Without this record, the master would count on them, and let two
// damaged members go at the same time.
type spared struct {
	mu sync.Mutex
	at map[string]time.Time // by identity
	// asked is when each member, by name, began to ask. The others must have answered the master since,
	// or one that has just ended would be counted on.
	asked map[string]question
}

type question struct {
	at      time.Time
	stamp   uint64
	process uint64
}

// askedFor is how long a question counts that was not asked again.
const askedFor = 2 * time.Second

// sparedFor is for how long a member that can be spared is not counted on. It is longer than such a
// member takes to end; one that answers later has kept its data.
const sparedFor = 2 * (markTimeout + closeGrace)

func (e *Engine) CanSpare(identity string, process uint64) bool {
	m := e.lead.master.Load()
	name := raftrpc.NameOf(identity)
	// Only a master with sound rows can fill others, so it never counts on itself to be spared.
	if m == nil || e.opts.Transport == nil || name == e.id() || e.meta.Load().Damage != "" {
		return false
	}
	e.spared.mu.Lock()
	defer e.spared.mu.Unlock()
	maps.DeleteFunc(e.spared.at, func(_ string, at time.Time) bool { return time.Since(at) > sparedFor })
	maps.DeleteFunc(e.spared.asked, func(_ string, q question) bool { return time.Since(q.at) > askedFor })
	// Answers count only if they are newer than the question. So the first question only sets the mark, and the
	// member is told to ask again.
	q, again := e.spared.asked[name]
	// A member that has restarted asks a new question: another one may have come and gone since its last.
	if !again || q.process != process {
		if e.spared.asked == nil {
			e.spared.asked = make(map[string]question)
		}
		e.spared.asked[name] = question{time.Now(), e.opts.Transport.Stamp(), process}
		return false
	}
	// The majority is counted among all voters, including the one that asks, because it keeps its
	// vote until it has been replaced.
	voters, answer := 0, 0
	var leaving []string
	for _, s := range e.servers() {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		id := string(s.ID)
		if raftrpc.NameOf(id) == name {
			leaving = append(leaving, id)
			continue
		}
		// Two members that ask one after the other must not both be spared on the strength of each other.
		if _, leaves := e.spared.at[id]; leaves {
			continue
		}
		_, contact := e.opts.Transport.Progress(id, m.term)
		if id == e.Identity() || time.Since(contact) < e.opts.HeartbeatTimeout && e.opts.Transport.Confirmed(id, m.term) > q.stamp {
			answer++
		}
	}
	if answer <= voters/2 {
		return false
	}
	if e.spared.at == nil {
		e.spared.at = make(map[string]time.Time)
	}
	for _, id := range leaving {
		e.spared.at[id] = time.Now()
	}
	return true
}

// recordDamage tells the next start not to use the rows, if err says that they are damaged and other members have a copy.
// Damaged rows may open without an error. That start asks whether this member can be spared; see damaged.go.
func (e *Engine) recordDamage(err error) {
	// Damage to the log shows at every start, and a member that runs without its rows knows of theirs.
	if e.opts.Transport == nil || !isDamage(err) || !e.hasOthers() || errors.Is(err, wal.ErrCorrupt) || e.ail.part != partAll {
		return
	}
	e.opts.Logger.Error("this member's data is damaged; after a restart it will use only its log and its vote until the other members can rebuild it", "reason", err)
	if err := e.updateMeta(func(m *meta) { m.Damage, m.Trying = shorten(err.Error()), false }); err != nil {
		e.opts.Logger.Error("cannot record the damage; it will be detected again", "error", err)
	}
}

// markForQuarantine is the first step of a quarantine. The others must follow at once.
func (e *Engine) markForQuarantine() error {
	e.opts.Logger.Error("this member's data is damaged; it is quarantined, and will be rebuilt from the other members", "reason", e.ail.reason)
	return writeFile(e.fs, e.dir, quarantineMark, []byte(e.ail.reason+"\n"))
}

// mayQuarantine decides whether a start moves data that is marked. spared says that this process has just heard that the
// others can do without it, and begun that a part of it is gone already, so that the rest is of no use.
func mayQuarantine(spared, begun bool) bool { return spared || begun }

// quarantineBegun reports whether a quarantine that was cut short has touched the data.
func (e *Engine) quarantineBegun() bool {
	return exists(e.fs, e.fs.PathJoin(e.dir, quarantinePart)) || !exists(e.fs, e.fs.PathJoin(e.dir, metaName))
}

// withdrawMark turns a mark that no move has followed into a record of damage. Earlier releases leave one whenever they
// stop to be rebuilt.
func (e *Engine) withdrawMark() error {
	mark := e.fs.PathJoin(e.dir, quarantineMark)
	f, err := e.fs.Open(mark)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	text, err := io.ReadAll(io.LimitReader(f, 2*maxReason))
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	reason := cmp.Or(shorten(strings.TrimSpace(string(text))), "the data was marked for quarantine")
	if err := e.updateMeta(func(m *meta) { m.Damage, m.Trying = reason, false }); err != nil {
		return err
	}
	return errors.Join(e.fs.Remove(mark), syncDir(e.fs, e.dir))
}

// advice says what an operator can do about damage that does not repair itself. m is the content of
// meta.json, nil if it cannot be read.
func (o *Options) advice(m *meta) string {
	if o.Transport != nil && (m == nil || m.Several) {
		return "if the other members of its replica set have their data, move this directory away and start with an empty one, which they will rebuild; " +
			"if they have lost it too, make this member the only one with: switchyard recover"
	}
	return "copy the directory, then restore a backup; if there is none, find out whether anything can be salvaged with: switchyard recover --repair"
}

// hasOthers tells whether the group has other members. When neither meta.json nor its copy can be read,
// it may have some.
func (e *Engine) hasOthers() bool {
	if m := e.meta.Load(); m != nil {
		return m.Several
	}
	m, err := readMeta(e.fs, e.fs.PathJoin(e.dir, metaCopyName))
	return err != nil || m.Several
}

// quarantine moves the data away if it is marked. It can be interrupted at any point, and the next
// start resumes it. The data is collected in quarantinePart, whose final name says that it is complete.
func (e *Engine) quarantine() error {
	mark := e.fs.PathJoin(e.dir, quarantineMark)
	if _, err := e.fs.Stat(mark); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	kept, part := e.fs.PathJoin(e.dir, quarantineDir), e.fs.PathJoin(e.dir, quarantinePart)
	if e.refilled() {
		// This member has been rebuilt since the earlier quarantine, but a crash came before that
		// one was removed. It is the older copy.
		if err := e.fs.RemoveAll(kept); err != nil {
			return err
		}
	}
	_, keptErr := e.fs.Stat(kept)
	_, partErr := e.fs.Stat(part)
	if keptErr != nil && partErr != nil {
		if err := e.fs.MkdirAll(part, 0o700); err != nil {
			return err
		}
	}
	if keptErr == nil {
		// It goes first, so that what a crash leaves of the data cannot be taken for all of it.
		if err := errors.Join(e.fs.RemoveAll(e.fs.PathJoin(e.dir, metaName)), syncDir(e.fs, e.dir)); err != nil {
			return err
		}
	}
	names, err := e.fs.List(e.dir)
	if err != nil {
		return err
	}
	// The lock, the mark and the reserve belong to the directory and not to the data, so they stay.
	for _, name := range names {
		if name != metaName && name != metaCopyName && name != logDir && name != snapshotDir && !strings.HasPrefix(name, rowsDir) {
			continue
		}
		from := e.fs.PathJoin(e.dir, name)
		if keptErr == nil {
			// The data in quarantine is that of a member with a vote and may be the last good copy.
			// What is here now is only what the others have sent since.
			err = e.fs.RemoveAll(from)
		} else {
			err = e.fs.Rename(from, e.fs.PathJoin(part, name))
		}
		if err != nil {
			return err
		}
	}
	if keptErr != nil {
		// The moves must be on disk before the new name. Otherwise a power failure could leave a
		// quarantine that counts as complete and lacks files.
		if err := errors.Join(syncDir(e.fs, part), syncDir(e.fs, e.dir)); err != nil {
			return err
		}
		if err := e.fs.Rename(part, kept); err != nil {
			return err
		}
	}
	// The mark goes last. As long as it exists, the next start continues here.
	if err := errors.Join(syncDir(e.fs, e.dir), e.fs.Remove(mark), syncDir(e.fs, e.dir)); err != nil {
		return err
	}
	e.opts.Logger.Warn("quarantined the damaged data; starting as a new member", "directory", kept)
	return nil
}

// refilled reports whether the data in the directory is that of a member with a vote, as opposed to
// what the others have sent since its earlier data was quarantined.
func (e *Engine) refilled() bool {
	for _, name := range []string{metaName, metaCopyName} {
		if m, err := readMeta(e.fs, e.fs.PathJoin(e.dir, name)); err == nil {
			return m.Started && !m.Quarantined
		}
	}
	return false
}

// configEntry is the list of members that the log entry at index has committed.
type configEntry struct {
	index   uint64
	members []raft.Server
}

// agreed records in meta.json what follows from some changes of members. It writes only their outcome, so replaying a group's
// first entries costs no syncs, and never marks this member as the only one again.
func (e *Engine) agreed(changes ...configEntry) error {
	// Recover has declared the members from before it lost. They cannot rebuild this one.
	changes = slices.DeleteFunc(changes, func(c configEntry) bool { return c.index < e.meta.Load().Recovered })
	if e.opts.Transport == nil || len(changes) == 0 {
		return nil
	}
	votes := func(c configEntry) bool {
		return slices.ContainsFunc(c.members, func(m raft.Server) bool { return string(m.ID) == e.Identity() && m.Suffrage == raft.Voter })
	}
	err := e.updateMeta(func(m *meta) {
		for _, c := range changes {
			m.Several = !votes(c) || len(c.members) > 1
			m.Others = othersOf(c.members, e.id())
			m.Quarantined = m.Quarantined && !votes(c)
			if m.Several {
				m.Former = ""
			}
		}
	})
	if err == nil && slices.ContainsFunc(changes, votes) {
		e.background.Go(e.dropQuarantined)
	}
	return err
}

// quarantined returns where the damaged data of a member is that the others have yet to fill, "" when
// there is none.
func (e *Engine) quarantined() string {
	if !e.meta.Load().Quarantined {
		return ""
	}
	kept := e.fs.PathJoin(e.dir, quarantineDir)
	if !exists(e.fs, kept) {
		return "" // deleted to make room
	}
	return kept
}

func exists(fsys vfs.FS, name string) bool {
	_, err := fsys.Stat(name)
	return err == nil
}

// dropQuarantined removes the damaged data once this member has a vote again: a majority has its
// data then.
func (e *Engine) dropQuarantined() {
	kept := e.fs.PathJoin(e.dir, quarantineDir)
	if _, err := e.fs.Stat(kept); err != nil {
		return
	}
	if err := e.fs.RemoveAll(kept); err != nil {
		e.opts.Logger.Warn("the quarantined data could not be removed; it is no longer needed", "directory", kept, "error", err)
		return
	}
	e.opts.Logger.Info("this member has been rebuilt; removed the quarantined data", "directory", kept)
}
