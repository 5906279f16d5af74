package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// The index of unique values has a row for each task, not for each value. So a task that starts or ends changes only
// rows of its own, and does not have to read whether another one has taken its value since.

// UniqueName is a unique value together with the key within which it holds. Each has at most MaxKey bytes.
type UniqueName struct{ Key, Value string }

// UniqueName returns the name that a task claims. t must not be nil.
func (t *Constraints) UniqueName() UniqueName { return UniqueName{t.Key, t.Unique} }

// ClaimKind says why a value is in the index. The numbers are on disk, and ReadClaims depends on their order.
type ClaimKind uint8

const (
	// ClaimLive stands for a task that is queued or running.
	ClaimLive ClaimKind = iota
	// ClaimWindow stands for the window that a task has opened. It outlasts the task's completion.
	ClaimWindow
	// ClaimDead never counts. It keeps the value at this partition, where a redrive would make it count again.
	ClaimDead
	// ClaimCompleted occurs only in claim expiries.
	ClaimCompleted
)

// ClaimRef identifies a row of the space claims.
type ClaimRef struct {
	Name UniqueName
	Kind ClaimKind
	Seq  uint64 // of the task
}

// Claim is a row of the space claims.
type Claim struct {
	ClaimRef
	Task    Original
	Started bool  // a worker has had the task
	AddedAt int64 // unix nanoseconds; 0 while the task is dead
	// Until is the end of a window, on the partition's clock. For a task that has not started, it is the end of the time
	// to live in unix nanoseconds, or 0.
	Until int64
	// Age is Constraints.Age. Grace is the last part of a window, in which it is closed, but kept for duplicates that are still in an
	// outbox. Both need feature.RelayedTasks.
	Age, Grace int64
}

// CreatedAt returns when the application added the task, in unix nanoseconds.
func (c *Claim) CreatedAt() int64 { return c.AddedAt - c.Age }

// ClosesAt returns when a window closes, on the partition's clock.
func (c *Claim) ClosesAt() int64 { return c.Until - c.Grace }

// Waiting reports whether the claim is that of a task that has not started.
func (c *Claim) Waiting() bool { return c.Kind == ClaimLive && !c.Started }

// Original is what an add that was merged learns about the task that stands for it.
type Original struct {
	ID       routing.TaskID
	Sequence uint64 // see Constraints
}

func (o Original) append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(append(b, o.ID[:]...), o.Sequence)
}

func (o *Original) read(r *Reader) {
	copy(o.ID[:], r.Bytes(16))
	o.Sequence = r.U64()
}

func appendShort(b []byte, s string) []byte { return append(append(b, byte(len(s))), s...) }

func (c ClaimRef) append(b []byte) []byte {
	b = appendShort(appendShort(b, c.Name.Key), c.Name.Value)
	return binary.BigEndian.AppendUint64(append(b, byte(c.Kind)), c.Seq)
}

func (c *ClaimRef) read(r *Reader) {
	c.Name.Key = string(r.Bytes(int(r.Byte())))
	c.Name.Value = string(r.Bytes(int(r.Byte())))
	c.Kind, c.Seq = ClaimKind(r.Byte()), r.U64()
	r.Bad = r.Bad || c.Kind > ClaimCompleted
}

func (c ClaimRef) key(uid uint64) []byte {
	return c.append(binary.BigEndian.AppendUint64(make([]byte, 0, 19+len(c.Name.Key)+len(c.Name.Value)), uid))
}

func (c *Claim) value() []byte {
	b := append(make([]byte, 0, 48), FormatV1, 0)
	if c.Started {
		b[1] = 1
	}
	b = binary.AppendVarint(binary.AppendVarint(c.Task.append(b), c.AddedAt), c.Until)
	if c.Age != 0 {
		b = binary.AppendVarint(binary.AppendVarint(b, c.Age), c.Grace)
	}
	return b
}

func (c *Claim) decode(key, value []byte) error {
	// The name can be long, so the value does not repeat it and both have to be read.
	k, r := Reader{Rest: key[8:]}, Reader{Rest: value}
	c.read(&k)
	if r.Byte() != FormatV1 {
		return Corrupt("claim")
	}
	c.Started = r.Byte() != 0
	c.Task.read(&r)
	c.AddedAt, c.Until = r.varint(), r.varint()
	if len(r.Rest) > 0 {
		c.Age, c.Grace = r.varint(), r.varint()
		r.Bad = r.Bad || c.Age <= 0
	}
	return cmp.Or(k.end("claim"), r.end("claim"))
}

// PutClaim writes a row of the index.
func (b *Batch) PutClaim(uid uint64, c *Claim) { b.Change(Change{SpaceClaims, c.key(uid), c.value()}) }

// DeleteClaim deletes a row of the index, if it exists.
func (b *Batch) DeleteClaim(uid uint64, c ClaimRef) { b.Change(Change{SpaceClaims, c.key(uid), nil}) }

// ReadClaims returns the windows of a value that have a grace or are open at now, on the partition's clock, and up to limit
// each of its newest and its oldest live tasks. more says that there are others between them.
func ReadClaims(v View, uid uint64, name UniqueName, now int64, limit int) (claims []Claim, more bool, err error) {
	var bad error
	// The range leaves out dead tasks, of which one value can have any number.
	from, to := ClaimRef{name, ClaimLive, 0}, ClaimRef{name, ClaimDead, 0}
	scan := func(reverse bool) error {
		left := limit
		more = false
		return v.Scan(SpaceClaims, from.key(uid), to.key(uid), reverse, func(key, value []byte) bool {
			var c Claim
			if bad = c.decode(key, value); c.Kind == ClaimLive {
				left--
			}
			// A closed window keeps its row until its claim expiry has been handled.
			if more = left < 0; !more && (c.Kind == ClaimLive || c.Until > now || c.Grace != 0) {
				claims = append(claims, c)
			}
			return bad == nil && !more
		})
	}
	// Going backwards meets the windows first and then the newest tasks, into which adds merge. The oldest is the next to run.
	if err = scan(true); err == nil && more && len(claims) > 0 {
		to = claims[len(claims)-1].ClaimRef
		err = scan(false)
	}
	return claims, more, cmp.Or(err, bad)
}

// DeadOfValue returns up to limit of the oldest dead tasks with a value.
func DeadOfValue(v View, uid uint64, name UniqueName, limit int) (dead []StoredTask, err error) {
	var claims []Claim
	var bad error
	err = v.Scan(SpaceClaims, ClaimRef{name, ClaimDead, 0}.key(uid), ClaimRef{name, ClaimDead, SeqEnd}.key(uid), false, func(key, value []byte) bool {
		var c Claim
		bad = c.decode(key, value)
		claims = append(claims, c)
		return bad == nil && len(claims) < limit
	})
	for err = cmp.Or(err, bad); err == nil && len(claims) > 0; claims = claims[1:] {
		var f Found
		if f, _, err = FindTask(v, uid, claims[0].Task.ID); f.State == StoredDead && f.Seq == claims[0].Seq {
			dead = append(dead, f.StoredTask)
		}
	}
	return dead, err
}

// HoldsClaims reports whether a partition has tasks or windows with any unique value of a key or, if key is empty,
// with a value that has no key.
func HoldsClaims(v View, uid uint64, key, value string) (bool, error) {
	prefix := appendShort(binary.BigEndian.AppendUint64(nil, uid), key)
	// Values without a key share this prefix, but each has a home of its own.
	if key == "" {
		prefix = appendShort(prefix, value)
	}
	// A length can be 255, but no byte of UTF-8 can.
	return anyRow(v, SpaceClaims, prefix, append(bytes.Clone(prefix), 255, 255))
}

// ClaimedName returns the name in a key of the space claims.
func ClaimedName(key []byte) UniqueName {
	var c ClaimRef
	c.read(&Reader{Rest: key[8:]})
	return c.Name
}

// ClaimedNames calls fn with the names of up to limit claims. from is nil for the first page, and next is nil after the last.
func ClaimedNames(v View, uid uint64, from []byte, limit int, fn func(UniqueName)) (next []byte, err error) {
	if from == nil {
		from = binary.BigEndian.AppendUint64(nil, uid)
	}
	err = v.Scan(SpaceClaims, from, UIDEnd(uid), false, func(key, _ []byte) bool {
		if limit == 0 {
			next = bytes.Clone(key)
			return false
		}
		limit--
		fn(ClaimedName(key))
		return true
	})
	return next, err
}

// ClaimExpiry is a row of the space "lapses": work that the end of a claim leaves to do. A window has to be deleted, and a live
// task may have others of its value that are held for it. With ClaimCompleted, which needs feature.Superseding, a task
// was completed, and supersedes the dead ones that have older content.
type ClaimExpiry struct {
	At int64 // on the partition's clock
	ClaimRef
	// Heir and Age are those of the completed task.
	Heir routing.TaskID
	Age  uint64
}

// RunAgainMark is a claim expiry that never comes due. It records that the partition has held a task to run again. Without
// it, the end of a task needs no claim expiry.
var RunAgainMark = ClaimExpiry{At: math.MaxInt64}

// WindowExpiry returns the claim expiry of a window. The windows that close within one second are deleted together.
func (c *Claim) WindowExpiry() ClaimExpiry {
	l := ClaimExpiry{At: c.Until - c.Until%1e9 + 1e9, ClaimRef: c.ClaimRef}
	if c.Grace != 0 {
		l.At++ // This marks it, so that all other windows can be deleted unread.
	}
	return l
}

// EndsGrace reports whether the claim expiry is that of a window with a Claim.Grace, which may be extended.
func (l ClaimExpiry) EndsGrace() bool { return l.Kind == ClaimWindow && l.At%1e9 == 1 }

// WindowBytes returns about how much the two rows of a window take. They are part of Meta.Bytes for as long as the claim expiry
// is stored, which is until the window closes, however its task has ended.
func (n UniqueName) WindowBytes() int { return 2*(len(n.Key)+len(n.Value)) + 100 }

func (l ClaimExpiry) key(uid uint64) []byte { return l.append(appendSeqKey(nil, uid, uint64(l.At))) }

// PutClaimExpiry writes a claim expiry.
func (b *Batch) PutClaimExpiry(uid uint64, l ClaimExpiry) {
	// Mostly the key says everything, but a change without a value would be a deletion.
	value := []byte{FormatV1}
	if l.Kind == ClaimCompleted {
		value = Original{l.Heir, l.Age}.append(value)
	}
	b.Change(Change{SpaceClaimExpiries, l.key(uid), value})
}

// DeleteClaimExpiry deletes a claim expiry.
func (b *Batch) DeleteClaimExpiry(uid uint64, l ClaimExpiry) {
	b.Change(Change{SpaceClaimExpiries, l.key(uid), nil})
}

// DueClaimExpiries returns up to limit claim expiries whose times are between from and now, and the time of the next one, or
// math.MaxInt64. Starting at from avoids the tombstones of those that are done.
func DueClaimExpiries(v View, uid uint64, from, now int64, limit int) (due []ClaimExpiry, next int64, err error) {
	next = math.MaxInt64
	var bad error
	err = v.Scan(SpaceClaimExpiries, appendSeqKey(nil, uid, uint64(from)), UIDEnd(uid), false, func(key, value []byte) bool {
		r, in := Reader{Rest: key[8:]}, Reader{Rest: value}
		l, version := ClaimExpiry{At: int64(r.U64())}, in.Byte()
		if l.read(&r); l.Kind == ClaimCompleted {
			var heir Original
			heir.read(&in)
			l.Heir, l.Age = heir.ID, heir.Sequence
		}
		r.Bad = r.Bad || version != FormatV1 || in.end("lapse") != nil
		// The scan reads one row past the limit, so that the caller knows when to come back.
		if bad = r.end("lapse"); bad != nil || l.At > now || len(due) == limit {
			next = l.At
			return false
		}
		due = append(due, l)
		return true
	})
	return due, next, cmp.Or(err, bad)
}

// ClaimExpiries is what a new owner needs to know about the space "lapses".
type ClaimExpiries struct {
	Next     int64 // no claim expiry is earlier
	RunAgain bool  // see RunAgainMark
}

func readClaimExpiries(v View, uid uint64) (l ClaimExpiries, err error) {
	// With a limit of 0, loading takes the same time however many windows are open.
	if _, l.Next, err = DueClaimExpiries(v, uid, 0, 0, 0); err == nil {
		_, l.RunAgain, err = v.Get(SpaceClaimExpiries, RunAgainMark.key(uid))
	}
	return l, err
}

// The rules for the index of unique values. A claim without its task would swallow every add with its value, a task
// without its claim would let duplicates in, and a lost claim expiry would leave a window or a held task behind for good.

// Get implements View, with the remedies of this page.
func (c *checker) Get(space keyspace.Space, key []byte) ([]byte, bool, error) {
	value := c.get(space, key)
	return value, value != nil, nil
}

// Scan implements View, without them.
func (c *checker) Scan(space keyspace.Space, from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	return c.view.Scan(space, from, to, reverse, fn)
}

// claimOf returns a task and the claim that it should have. ok is false if it should have none.
func (c *checker) claimOf(id routing.TaskID) (f Found, claim Claim, ok bool) {
	f, ok, err := FindTask(c, c.UID, id)
	if err != nil || !ok || f.Constraints.GetUnique() == "" {
		return f, claim, false
	}
	claim = Claim{ClaimRef: ClaimRef{f.Constraints.UniqueName(), ClaimLive, f.Seq}, Task: Original{f.ID, f.Constraints.Sequence}, Started: f.Started(), AddedAt: f.AddedAt, Age: f.Constraints.Age}
	if f.State == StoredDead {
		claim.Kind = ClaimDead
	} else if !claim.Started {
		// A time to live applies only until the first delivery.
		claim.Until = f.Body.ExpiresAt
	}
	return f, claim, true
}

// claimed checks that a task with a unique value is in the index.
func (c *checker) claimed(id routing.TaskID) {
	f, want, ok := c.claimOf(id)
	if !ok {
		return
	}
	var got Claim
	// The times are not compared, because a dead claim does not keep them.
	if key := want.key(c.UID); got.decode(key, c.get(SpaceClaims, key)) != nil || got.Task != want.Task || got.Started != want.Started {
		c.report(fmt.Sprintf("task %v cannot be found by its unique value", id), "rebuild the index")
		c.set(SpaceClaims, key, want.value())
	}
	if f.Held.Reasons&HeldByValue != 0 {
		c.needClaimExpiry(RunAgainMark, "nothing records that a task waits to run again")
		if !f.Blocked() && !c.awaited(want.ClaimRef) {
			// A claim expiry at time 0 is due at once, so the next owner releases the task in the usual way.
			c.needClaimExpiry(ClaimExpiry{ClaimRef: want.ClaimRef}, fmt.Sprintf("task %v waits to run again after a task that has ended", id))
		}
	}
}

// awaited reports whether another task of its value, or the claim expiry of one, is going to release a held task.
func (c *checker) awaited(held ClaimRef) (found bool) {
	from, to := ClaimRef{held.Name, ClaimLive, 0}, ClaimRef{held.Name, ClaimWindow, 0}
	err := c.Scan(SpaceClaims, from.key(c.UID), to.key(c.UID), false, func(key, _ []byte) bool {
		found = LastSeq(key) != held.Seq
		return !found
	})
	if c.err = cmp.Or(c.err, err); found {
		return true
	}
	// A damaged row gets a finding of its own.
	stopping, _ := readLeases(c, SpaceStopping, c.UID)
	if slices.ContainsFunc(stopping, func(l StoredLease) bool { return l.Constraints != nil && l.Constraints.UniqueName() == held.Name }) {
		return true
	}
	// Such a claim expiry is due, so it is among the first. If it is missed, a second one does no harm.
	due, _, err := DueClaimExpiries(c, c.UID, 0, RunAgainMark.At, 4096)
	// A damaged claim expiry gets a finding of its own, and must not stop the check.
	if !errors.Is(err, ErrCorrupt) {
		c.err = cmp.Or(c.err, err)
	}
	for _, l := range due {
		found = found || l.Kind == ClaimLive && l.Name == held.Name
	}
	return found
}

func (c *checker) needClaimExpiry(l ClaimExpiry, problem string) {
	if key := l.key(c.UID); c.get(SpaceClaimExpiries, key) == nil {
		c.report(problem, "rebuild the index")
		c.set(SpaceClaimExpiries, key, []byte{FormatV1})
	}
}

func (c *checker) claim(key, value []byte) {
	var got Claim
	if got.decode(key, value) != nil {
		c.discard("the row cannot be read")
	} else if got.Kind == ClaimWindow {
		// A window may be the last trace of its task's number.
		c.seqOf(key, len(key))
		c.needClaimExpiry(got.WindowExpiry(), "the window would never be deleted")
	} else if _, want, ok := c.claimOf(got.Task.ID); !ok || want.ClaimRef != got.ClaimRef {
		// If the task exists and needs another claim, the check of its body writes that one.
		c.discard("the unique value leads to no task")
	}
}

func (c *checker) claimExpiry(key, value []byte) {
	// Using the owner's own reader means that a row which passes here cannot keep the partition from loading.
	if found, _, err := DueClaimExpiries(oneRow{key, value}, c.UID, 0, RunAgainMark.At, 1); err != nil || found[0].At < 0 {
		c.discard("the row cannot be read")
	} else if found[0].Kind == ClaimWindow {
		c.Census.Bytes += int64(found[0].Name.WindowBytes())
	}
}
