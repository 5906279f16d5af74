package legacy

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// fnMigrate takes the next step in the migration of a partition. Arguments: version | hash 4 | rows 2 | key. The result
// is the number of tasks that the step has converted (varint), and then 1 if the partition is finished.
//
// What it does with given rows must never change, since it is in logs.
const fnMigrate = "matching.migrate"

const (
	// stepBytes ends a step early, so that other commands do not wait for long.
	stepBytes = 4 << 20
	// placedFlag is added to the priority in a key of the backlog.
	placedFlag = 0x10
)

// A phase converts the rows of a partition in one space, from the key uid|begin to uid|end. An empty end is that of the
// partition. A row that cannot be read stays as it is, for switchyard queue repair.
type phase struct {
	space      storage.Space
	begin, end []byte
	convert    func(s *step, key, value []byte)
}

// The converted rows of the backlog and the timers get keys outside the range of their phase.
var phases = []phase{
	{rows.SpaceBacklog, []byte{placedFlag}, nil, (*step).fresh},
	{rows.SpaceDeferred, nil, nil, (*step).body},
	{rows.SpaceLeases, nil, nil, (*step).lease},
	{rows.SpaceTimers, nil, []byte{0x80}, (*step).timer},
	{rows.SpaceDead, nil, nil, (*step).dead},
}

// step is one call of fnMigrate. A scan cannot write, so it collects its changes.
type step struct {
	view    rows.View
	m       meta
	changes []rows.Change
	// rows and bytes are what it may still read.
	rows, bytes int
	err         error // of the first read that failed
}

func migrate(tx *storage.Tx, args []byte) ([]byte, error) {
	r := read(args[1:])
	hash, limit, key := r.U32(), int(r.U16()), r.Rest
	if r.Bad || limit == 0 {
		return nil, rows.Corrupt("migration")
	}
	row, _, err := tx.Get(rows.SpaceMeta, key)
	if err != nil || len(row) == 0 || row[0] != metaVersion {
		return []byte{0, 1}, err // an earlier master has finished it
	}
	s := step{view: tx, rows: limit, bytes: stepBytes}
	if s.m, err = decodeMeta(row); err != nil {
		return nil, err
	}
	finished, before := byte(0), s.m.tasks
	if s.run() {
		finished = 1
		s.m.Bytes, s.m.Timers.Retries = s.m.bytes, s.m.retries
		s.put(rows.SpaceMeta, key, s.m.Append(nil))
	} else {
		s.put(rows.SpaceMeta, key, s.m.encode())
	}
	for _, c := range s.changes {
		if c.Value == nil {
			s.err = cmp.Or(s.err, tx.Delete(c.Space, c.Key))
		} else {
			s.err = cmp.Or(s.err, tx.Put(c.Space, hash, c.Key, c.Value))
		}
	}
	return append(binary.AppendUvarint(nil, uint64(s.m.tasks-before)), finished), s.err
}

// run converts rows until the step is used up, and reports whether none is left.
func (s *step) run() bool {
	for ; s.m.phase < uint64(len(phases)); s.m.phase++ {
		p := phases[s.m.phase]
		from, to := s.m.from, rows.UIDEnd(s.m.UID)
		if len(from) == 0 {
			from = s.key(p.begin)
		}
		if p.end != nil {
			to = s.key(p.end)
		}
		s.m.from = nil
		err := s.view.Scan(p.space, from, to, false, func(key, value []byte) bool {
			if s.rows <= 0 || s.bytes <= 0 {
				s.m.from = bytes.Clone(key)
				return false
			}
			s.rows, s.bytes = s.rows-1, s.bytes-len(value)
			p.convert(s, key, value)
			return true
		})
		if s.err = cmp.Or(s.err, err); s.m.from != nil {
			return false
		}
	}
	return true
}

// key returns the uid of the partition, followed by rest.
func (s *step) key(rest []byte) []byte {
	return append(binary.BigEndian.AppendUint64(nil, s.m.UID), rest...)
}

// put deletes the row if value is nil.
func (s *step) put(space storage.Space, key, value []byte) {
	s.changes = append(s.changes, rows.Change{Space: space, Key: bytes.Clone(key), Value: bytes.Clone(value)})
}

// fresh takes the flag out of the key of a body in the backlog: uid 8 | priority | pass 8 | seq 8.
func (s *step) fresh(key, value []byte) {
	if len(key) != 25 || key[8] > placedFlag+rows.MaxPriority {
		return
	}
	moved := bytes.Clone(key)
	moved[8] -= placedFlag
	s.put(rows.SpaceBacklog, key, nil)
	s.put(rows.SpaceBacklog, moved, value)
	s.body(key, value)
}

// body counts a body, and enters the end of its time to live into the index.
func (s *step) body(key, value []byte) {
	id, err := rows.BodyID(value)
	if err != nil {
		return
	}
	s.m.tasks++
	s.m.bytes += int64(len(value))
	if at := rows.BodyExpiresAt(value); at != 0 {
		s.put(rows.SpaceExpiry, rows.AppendTimerKey(nil, s.m.UID, at, rows.LastSeq(key)), append([]byte{rows.FormatV1}, id[:]...))
	}
}

// lease adds the size of the body. Before: version | location | pass (in version 2) | rest. After: 3 | location | pass |
// size | rest.
func (s *step) lease(key, value []byte) {
	const deferred, withSize = 0x80, 3
	r := read(value)
	version, where := r.Byte(), r.Byte()
	loc := rows.Location{Deferred: where == deferred, Priority: where}
	if version == 2 {
		loc.Pass = r.uvarint()
	}
	rest := r.Rest
	r.Bytes(16 + 4*8) // id, three times and the nonce
	r.uvarint()       // duration
	r.uvarint()       // attempt
	r.uvarint()       // most attempts
	if r.Byte() != 0 {
		r.uvarint() // the retry policy
		r.uvarint()
		r.Bytes(2 * 8)
	}
	r.Bytes(int(r.uvarint())) // worker
	lastError := r.Bytes(int(r.uvarint()))
	if r.Bad || version != 1 && version != 2 {
		return
	}
	s.m.bytes += int64(len(lastError))
	head := binary.AppendUvarint([]byte{withSize, where}, loc.Pass)
	s.put(rows.SpaceLeases, key, slices.Concat(binary.AppendUvarint(head, s.bodySize(loc, rows.LastSeq(key))), rest))
}

func (s *step) bodySize(loc rows.Location, seq uint64) uint64 {
	body, ok, err := s.view.Get(loc.Space(), loc.AppendBodyKey(nil, s.m.UID, seq))
	// If this very step moves the body, reads still find it under its old key.
	if loc.Priority += placedFlag; !ok && err == nil {
		body, _, err = s.view.Get(loc.Space(), loc.AppendBodyKey(nil, s.m.UID, seq))
	}
	s.err = cmp.Or(s.err, err)
	return uint64(len(body))
}

// timer moves a retry to the partition's own clock, which starts as the wall clock. Key: uid 8 | time 8 | seq 8.
func (s *step) timer(key, value []byte) {
	var t rows.Scheduled
	if len(key) != 24 || t.Decode(value) != nil {
		return
	}
	if s.m.bytes += int64(len(t.LastError)); t.Attempt == 0 {
		return
	}
	s.m.retries++
	moved := rows.AppendTimerKey(nil, s.m.UID, int64(binary.BigEndian.Uint64(key[8:]))+rows.OwnTime, rows.LastSeq(key))
	s.put(rows.SpaceTimers, key, nil)
	s.put(rows.SpaceTimers, moved, value)
	s.put(rows.SpaceWhen, s.key(key[16:]), moved[8:16])
}

// dead counts the last error: version | location | time 8 | attempts | error.
func (s *step) dead(_, value []byte) {
	r := read(value)
	r.Bytes(2 + 8)
	r.uvarint()
	s.m.bytes += int64(len(r.Bytes(int(r.uvarint()))))
}
