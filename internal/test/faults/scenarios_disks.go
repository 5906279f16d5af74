//go:build linux

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// Scenarios in which disks fail, forget or lie.

// recover waits until a node that suffered has healed by itself: its supervisor may start it again, and
// nobody does more. Then its rows must be those of the others.
func (r *run) recover(n *node) {
	began := time.Now()
	if err := r.checkRows(); err != nil {
		r.fault("%s did not heal by itself: %v; %s", n.name, err, n.lastWords())
		n.kill()
		r.anew(n) // so that the run can go on
		return
	}
	r.say("%s is healed after %.1f s", n.name, time.Since(began).Seconds())
}

// rely kills another member than one that has healed, the master if it can be, so that the one counts.
func (r *run) rely(on *node) {
	others := r.others(on)
	victim := others[r.rnd.IntN(len(others))]
	if m := r.master("s1"); m != nil && m != on {
		victim = m
	}
	r.say("kill %s, so that %s counts", victim.name, on.name)
	victim.kill()
	r.pause(1, 2.5)
	r.start(victim)
	if err := r.whole(); err != nil {
		r.fault("%v", err)
	}
}

// oneByOne harms members one after the other, the master at least half of the time. Each has to heal by
// itself, and then to count, before the next one suffers.
func (r *run) oneByOne(harm func(victim *node) error) {
	for r.more() {
		victim := r.masterOr(0.5)
		victim.excuse(true)
		if err := harm(victim); err != nil {
			r.fault("the test's own: %v", err)
			return
		}
		r.recover(victim)
		r.rely(victim)
		victim.excuse(false)
	}
}

// damages are the variants of flips: the files that suffer, on one member or on several at the same time.
var damages = []string{"log", "log-end", "table", "table-cut", "snapshot", "snapshot-rows", "manifest", "meta", "two-tables", "two-manifests", "all-metas"}

// awaitDamageable waits until a node has a file for a kind of damage: tables and snapshots come with some
// load only.
func (r *run) awaitDamageable(n *node, kind string) error {
	return r.eventually(waitLimit, func() error {
		if len(damageable(n.data, kind)) == 0 {
			return fmt.Errorf("%s has no file for %s", n.name, kind)
		}
		return nil
	})
}

// flipTogether damages several members at the same time. What they need of each other to heal must be
// found in what is left.
func (r *run) flipTogether(many int, kind string) {
	for r.more() {
		victims := r.choose(many)
		var dying sync.WaitGroup
		for _, n := range victims {
			if err := r.awaitDamageable(n, kind); err != nil {
				r.fault("the test's own: %v", err)
				return
			}
			n.excuse(true)
			dying.Go(n.kill)
		}
		dying.Wait()
		for _, n := range victims {
			what, err := damage(r.rnd, n.data, kind)
			if err != nil {
				r.fault("the test's own: %v", err)
				return
			}
			r.say("%s: %s", n.name, what)
		}
		r.start(victims...)
		began := time.Now()
		if err := r.checkRows(); err != nil {
			r.fault("%s did not heal by themselves: %v", names(victims), err)
			return
		}
		r.say("%s are healed after %.1f s", names(victims), time.Since(began).Seconds())
		r.rely(victims[0])
		for _, n := range victims {
			n.excuse(false)
		}
	}
}

func flips(r *run) {
	switch r.variant {
	case "two-tables":
		r.flipTogether(2, "table")
		return
	case "two-manifests":
		r.flipTogether(2, "manifest")
		return
	case "all-metas":
		r.flipTogether(len(r.nodes), "meta")
		return
	}
	r.oneByOne(func(victim *node) error {
		if err := r.awaitDamageable(victim, r.variant); err != nil {
			return err
		}
		victim.kill()
		r.pause(0.2, 0.8)
		what, err := damage(r.rnd, victim.data, r.variant)
		if err != nil {
			return err
		}
		r.say("%s: %s", victim.name, what)
		r.start(victim)
		if r.chance(0.3) { // it dies while it is being filled
			for range 3 {
				r.pause(0.05, 0.5)
				victim.kill()
				r.start(victim)
			}
			r.say("%s was killed three times more", victim.name)
		}
		if victim.waitReady(r.ctx, 3*time.Second) == nil {
			// What is damaged must come to light when it is read: the master reads most.
			r.handOver(victim)
		}
		if strings.HasPrefix(r.variant, "snapshot") { // which is read when another member has to be filled
			r.recover(victim) // else two members would have nothing
			r.handOver(victim)
			others := r.others(victim)
			lost := others[r.rnd.IntN(len(others))]
			lost.kill()
			r.say("%s has lost its directory, and %s has to fill it", lost.name, victim.name)
			r.anew(lost)
		}
		return nil
	})
}

// spared lets a member stop for damage while the others can do without it, and then makes its log and its vote necessary.
func spared(r *run) {
	for r.more() {
		victim := r.masterOr(0.25)
		victim.excuse(true)
		exited := victim.unsupervise()
		// A table may be compacted before it is read, so it can take several.
		err := r.eventually(waitLimit, func() error {
			what, err := damage(r.rnd, victim.data, "table")
			if err != nil {
				return err
			}
			r.say("%s: %s; all files are verified: %v", victim.name, what, r.verifyFiles())
			select {
			case <-exited:
				return nil
			case <-time.After(5 * time.Second):
				return fmt.Errorf("%s goes on with a damaged table", victim.name)
			}
		})
		if err != nil {
			r.fault("the test's own: %v", err)
			return
		}
		lost := r.others(victim)[r.rnd.IntN(2)]
		lost.kill()
		r.say("%s has stopped, and %s has lost its directory", victim.name, lost.name)
		r.anew(lost)
		r.start(victim)
		if err := r.checkRows(); err != nil {
			r.fault("%s and %s did not heal, although two logs and one copy of the rows were intact: %v", victim.name, lost.name, err)
			return
		}
		victim.excuse(false)
	}
}

// verifyFiles has all members read their files.
func (r *run) verifyFiles() error {
	return r.askFor(r.ctx, checkTime, func(ctx context.Context, conn *grpc.ClientConn) error {
		stream, err := v1.NewClusterServiceClient(conn).CheckStore(ctx, &v1.CheckStoreRequest{Deep: true})
		for err == nil {
			var response *v1.CheckStoreResponse
			if response, err = stream.Recv(); response.GetSummary() != nil {
				return nil
			}
		}
		return err
	})
}

// handOver asks a node to become master of its replica set.
func (r *run) handOver(n *node) {
	err := r.askCluster(r.ctx, func(ctx context.Context, s v1.ClusterServiceClient) error {
		_, err := s.ChangeMaster(ctx, &v1.ChangeMasterRequest{ReplicaSet: n.set, Node: n.name})
		return err
	})
	r.say("%s is asked to become master: %v", n.name, err)
}

// damageable returns the files of a node's directory that a kind of damage may hit.
func damageable(data, kind string) []string {
	patterns := map[string]string{
		"log": "log/*.seg", "log-end": "log/*.seg", "table": "rows*/*.sst", "table-cut": "rows*/*.sst",
		"snapshot": "snapshots/[0-9]*/snapshot.json", "snapshot-rows": "snapshots/[0-9]*/rows/*", "manifest": "rows*/MANIFEST*", "meta": "meta.json",
	}
	files, _ := filepath.Glob(filepath.Join(data, patterns[kind])) // fails only for a bad pattern
	return slices.DeleteFunc(files, func(name string) bool {
		info, err := os.Stat(name)
		return err != nil || info.IsDir() || info.Size() == 0
	})
}

// damage flips a bit in a file of a node's directory, or cuts the file, and tells what it did. The node must
// not run.
func damage(rnd *rand.Rand, data, kind string) (what string, err error) {
	files := damageable(data, kind)
	if len(files) == 0 {
		return "", fmt.Errorf("there is no file for %s", kind)
	}
	name := files[rnd.IntN(len(files))]
	b, err := os.ReadFile(name)
	if err != nil {
		return "", err
	}
	if kind == "table-cut" {
		to := rnd.IntN(len(b))
		return fmt.Sprintf("%s cut from %d to %d bytes", name, len(b), to), os.Truncate(name, int64(to))
	}
	// Segments of the log are allocated ahead.
	used := len(bytes.TrimRight(b, "\x00"))
	if used == 0 {
		return name + " is empty", nil
	}
	at := rnd.IntN(used)
	if kind == "log-end" {
		at = used - 1 - rnd.IntN(min(used, 300))
	}
	b[at] ^= 1 << rnd.IntN(8)
	return fmt.Sprintf("bit flipped in %s at %d of %d", name, at, used), os.WriteFile(name, b, 0o600)
}

// rollbacks puts a member's directory back to an older copy, which nobody may do: it has forgotten what it
// promised. While all others are well it does no harm, and it must have caught up before it counts.
func rollbacks(r *run) {
	r.oneByOne(func(victim *node) error {
		if _, err := victim.stop(); err != nil {
			r.fault("%v", err)
		}
		saved := victim.data + ".copy"
		if err := errors.Join(os.RemoveAll(saved), copyDirectory(victim.data, saved)); err != nil {
			return err
		}
		r.start(victim)
		r.pause(3, 5)
		return r.rollBack(victim, saved)
	})
}

// rollBack kills a node and starts it on a copy of its directory of some time ago.
func (r *run) rollBack(n *node, saved string) error {
	n.kill()
	if err := n.putBack(saved); err != nil {
		return err
	}
	r.say("%s has an old directory", n.name)
	r.start(n)
	return nil
}

// losses takes a member's directory away, and puts it back when the member has begun anew.
func losses(r *run) {
	r.oneByOne(func(victim *node) error {
		victim.kill()
		aside, err := victim.setAside()
		if err != nil {
			return err
		}
		r.say("%s has lost its directory", victim.name)
		r.start(victim)
		if r.chance(0.5) {
			return nil
		}
		r.recover(victim)
		r.rely(victim)
		return r.rollBack(victim, aside)
	})
}

// ---- full disks

// small is the node with a small disk.
func (r *run) small() *node { return r.nodes[r.seed%uint64(len(r.nodes))] }

func smallDisk(r *run) error { return r.mountSmallDisk(r.small()) }

func (r *run) mountSmallDisk(n *node) error {
	if err := os.MkdirAll(n.data, 0o700); err != nil {
		return err
	}
	r.atExit(func() error { return syscall.Unmount(n.data, syscall.MNT_DETACH) })
	return syscall.Mount("small", n.data, "tmpfs", 0, "size=300m")
}

func fullDisk(r *run) {
	n := r.small()
	n.excuse(true)
	for r.more() {
		if r.chance(0.5) {
			r.handOver(n)
		}
		ballast, err := os.Create(filepath.Join(n.data, "ballast"))
		if err != nil {
			r.fault("the test's own: %v", err)
			return
		}
		r.say("the disk of %s is full", n.name)
		for end := time.Now().Add(5 * time.Second); time.Now().Before(end) && r.ctx.Err() == nil; {
			for size := 1 << 20; size >= 512; {
				if _, err := ballast.Write(make([]byte, size)); err != nil {
					size /= 2
				}
			}
			recorded.Pause(r.ctx, 200*time.Millisecond)
		}
		r.say("%s: runs %v, ready %v: %s", n.name, n.running(), n.ready(), n.lastWords())
		if n.metric("switchyard_store_failed") == 1 && n.ready() {
			r.fault("%s has a failed store and says that it is ready", n.name)
		}
		if err := errors.Join(ballast.Close(), os.Remove(ballast.Name())); err != nil {
			r.fault("the test's own: %v", err)
		}
		r.say("%s has room again", n.name)
		r.recover(n)
		r.rely(n)
	}
}

// ---- power cuts

// A power cut takes back what was not synced. Each node has a file system of its own in an image; the
// image, read while the file system is mounted, is what the disk had got.

// diskErrors are the variants of disks: where, in doing what, and the error.
var diskErrors = map[string]struct {
	place place
	act   act
	err   syscall.Errno
}{
	"rows-read":    {inRows, reading, syscall.EIO},
	"rows-open":    {inRows, opening, syscall.EMFILE},
	"rows-write":   {inRows, writing, syscall.EIO},
	"rows-nospace": {inRows, writing, syscall.ENOSPC},
	"log-read":     {inLog, reading, syscall.EIO},
	"log-open":     {inLog, opening, syscall.EMFILE},
	"log-write":    {inLog, writing, syscall.EIO},
	"log-nospace":  {inLog, writing, syscall.ENOSPC},
}

func diskErrorNames() (names []string) {
	for name := range diskErrors {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// failures lets a few acts fail on one member's disk, also while it starts, when it reads most.
func failures(r *run) {
	kind := diskErrors[r.variant]
	if kind.place == inRows && kind.act == reading {
		if err := r.fillCounters(); err != nil {
			r.fault("the test's own: %v", err)
			return
		}
	}
	defer r.counters()()
	r.oneByOne(func(victim *node) error {
		if r.chance(0.5) {
			victim.kill()
			r.start(victim)
			r.pause(0, 0.6)
		}
		times := []int{1, 1, 3, 100}[r.rnd.IntN(4)]
		r.say("%s: the next %d times, %v", victim.name, times, kind.err)
		victim.failDisk(kind.place, kind.act, kind.err, times)
		r.pause(1, 3)
		victim.failDisk(kind.place, kind.act, 0, 0)
		return nil
	})
}

const counterKeys, counterBytes = 600, 4 << 10

// count gives a counter a random value.
func (r *run) count(rnd *rand.Rand, counter int) error {
	return r.swap(fmt.Appendf(nil, "counter-%d", counter), bytes.Repeat([]byte{byte(rnd.IntN(256))}, counterBytes))
}

// fillCounters writes every counter, outside the time for faults. A slow machine has time for only one fault, and
// without this its commands would still find all their rows in memory.
func (r *run) fillCounters() error {
	const writers = 8
	began := time.Now()
	var all errgroup.Group
	for first := range writers {
		rnd := r.fork()
		all.Go(func() (err error) {
			for i := first; i < counterKeys && err == nil; i += writers {
				err = r.eventually(waitLimit, func() error { return r.count(rnd, i) })
			}
			return err
		})
	}
	err := all.Wait()
	r.end = r.end.Add(time.Since(began))
	return err
}

// counters changes rows by functions that read them first, more of them than fit into memory, so that
// applying them reads the disk.
func (r *run) counters() (wait func()) {
	var all sync.WaitGroup
	for range 3 {
		rnd := r.fork()
		all.Go(func() {
			for r.more() {
				// What comes of it does not matter, as long as all members have the same.
				if err := r.count(rnd, rnd.IntN(counterKeys)); err != nil {
					recorded.Pause(r.ctx, 20*time.Millisecond)
				}
			}
		})
	}
	return all.Wait
}

// swap replaces a row by compare-and-set.
func (r *run) swap(key, value []byte) error {
	return r.askCluster(r.ctx, func(ctx context.Context, s v1.ClusterServiceClient) error {
		call := func(function string, mode v1.CallMode, args []byte) ([]byte, error) {
			response, err := s.CallFunction(ctx, &v1.CallFunctionRequest{Function: function, Mode: mode, Args: args,
				Key: &v1.ShardingKey{Parts: []*v1.ShardingKey_Part{{Value: &v1.ShardingKey_Part_Text{Text: string(key)}}}}})
			return response.GetResult(), err
		}
		result, err := call(storage.KVGet, v1.CallMode_CALL_MODE_MR, storage.KVGetArgs(key))
		if err != nil {
			return err
		}
		old, found, err := storage.KVGetResult(result)
		if err != nil {
			return err
		}
		if !found {
			old = nil
		}
		_, err = call(storage.KVCAS, v1.CallMode_CALL_MODE_RW, storage.KVCASArgs(shard.MPCRC32Bytes(key), key, old, value))
		return err
	})
}

// ---- one slow disk

// slowMember compares what clients wait while one replica's disk is slow with what they wait while none is.
// Both take turns, because other work on the machine slows clients down too.
func slowMember(r *run) {
	type turn struct{ from, to int64 }
	wait := func() turn {
		from := r.recorder.Now()
		recorded.Pause(r.ctx, time.Second)
		return turn{from, r.recorder.Now()}
	}
	var without, with []turn
	for r.ctx.Err() == nil && (len(with) == 0 || r.more()) {
		m := r.master("s1")
		if m == nil {
			recorded.Pause(r.ctx, 100*time.Millisecond)
			continue
		}
		without = append(without, wait())
		others := r.others(m)
		n := others[r.rnd.IntN(len(others))]
		by := time.Duration(50+r.rnd.IntN(200)) * time.Millisecond
		r.say("each act on the disk of %s takes %v", n.name, by)
		n.slowDisk(inLog, by)
		n.slowDisk(inRows, by)
		with = append(with, wait())
		n.slowDisk(inLog, 0)
		n.slowDisk(inRows, 0)
	}
	recorded.Pause(r.ctx, callTime) // by then every add of the last turn has ended
	records := r.recorder.Records()
	median := func(turns []turn) time.Duration {
		var waits []time.Duration
		for _, t := range turns {
			waits = append(waits, slowestPercent(records, t.from, t.to))
		}
		slices.Sort(waits)
		r.say("one add in a hundred took longer than: %v", waits)
		return waits[len(waits)/2]
	}
	if len(with) == 0 {
		return // the run was cut short, which is said elsewhere
	}
	// Below this nobody can tell on a busy machine.
	const noise = 20 * time.Millisecond
	if before, now := median(without), median(with); now > 2*before+noise {
		r.fault("one slow member slows all down: %v instead of %v", now, before)
	}
}
