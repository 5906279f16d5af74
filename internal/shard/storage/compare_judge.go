package storage

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// A member whose rows were copied from another one (SumRowsResponse.copy) is not an independent
// witness: it has what the other one has, right or wrong. If its vote counted, a member with wrong
// rows that fills an empty one would have a majority against the last member that is right. So it
// counts only after a comparison of all rows has found that all members agree. metaSame records
// this with the name of its copy.

// evidence is what judge bases its decision on.
type evidence struct {
	members []engine.Member
	// sums is what the members that replied have, by member.
	sums map[string]*v1.SumRowsResponse
	// same has the copies that were found to agree with all other members, by member.
	same map[string]string
	// outvoted has the copies that a majority of witnesses contradicted, by member. This remains
	// true when one of the witnesses is filled anew and no longer counts.
	outvoted map[string]string
}

// votes counts the members with a vote among some members; with witnesses set, only the
// independent ones.
func (e *evidence) votes(ids []string, witnesses bool) (n int) {
	for _, m := range e.members {
		// A member that was rebuilt from another has inherited its errors. It is not independent evidence until a
		// comparison has confirmed that copy.
		copied := e.sums[m.ID].GetCopy()
		if m.Voter && slices.Contains(ids, m.ID) && (!witnesses || copied == "" || copied == e.same[m.ID]) {
			n++
		}
	}
	return n
}

// voters returns how many members have a vote.
func (e *evidence) voters() (n int) {
	for _, m := range e.members {
		if m.Voter {
			n++
		}
	}
	return n
}

// canSpare reports whether the members that replied are a majority without a given one.
func (e *evidence) canSpare(id string) bool {
	others := slices.DeleteFunc(slices.Collect(maps.Keys(e.sums)), func(other string) bool { return other == id })
	return e.votes(others, false) > e.voters()/2
}

// next returns where the comparison continues: where the first member has stopped.
func (e *evidence) next() (next []byte) {
	for _, s := range e.sums {
		if n := s.GetNext(); len(n) > 0 && (next == nil || bytes.Compare(n, next) < 0) {
			next = n
		}
	}
	return next
}

// judge returns in which buckets members differ: for each member that differs, the first one. If
// more than half of all members with a vote agree and are witnesses, the others are wrong.
// Otherwise it cannot be decided who is. Each bucket is judged on its own, because a member that is
// wrong in one is still a good witness for the others. A member without a vote does not count:
// while it is being filled, the member that it would outvote is still needed for a majority.
func judge(e *evidence) (out []*v1.RowDifference) {
	named := map[string]bool{}
	for _, bucket := range e.buckets() {
		var sides [][]string // members on one side have the same rows
		found := map[string]part{}
		for _, id := range slices.Sorted(maps.Keys(e.sums)) {
			p := partOf(e.sums[id], bucket)
			if p.cut != "" && named[id] {
				continue // it stopped elsewhere only because it has other rows in a bucket that was judged before
			}
			found[id] = p
			i := slices.IndexFunc(sides, func(side []string) bool { return found[side[0]] == p })
			if i < 0 {
				sides = append(sides, []string{id})
				continue
			}
			sides[i] = append(sides[i], id)
		}
		if len(sides) < 2 {
			continue
		}
		slices.SortStableFunc(sides, func(a, b []string) int { return cmp.Compare(e.votes(b, true), e.votes(a, true)) })
		right := sides[0]
		// A majority of all members is required, not only of those that replied. The missing ones
		// might agree with the other side.
		sure := e.votes(right, true) > e.voters()/2
		for _, id := range slices.Concat(sides[1:]...) {
			if named[id] {
				continue
			}
			named[id] = true
			d := &v1.RowDifference{Bucket: bucket, Text: fmt.Sprintf("%s has %v, compared with %v on %v", id, found[id], found[right[0]], right)}
			// Without a majority now, an earlier verdict still holds, as long as the member has
			// the same copy.
			if copied, before := e.outvoted[id]; sure || before && copied == e.sums[id].GetCopy() {
				d.Member = id
			}
			out = append(out, d)
		}
	}
	return out
}

// buckets returns, in order, the buckets that all members have reached.
func (e *evidence) buckets() []uint32 {
	all := map[uint32]struct{}{}
	for _, s := range e.sums {
		for _, p := range s.GetParts() {
			all[p.GetBucket()] = struct{}{}
		}
	}
	// Members with different rows stop at different keys. Beyond the earliest stop, a missing checksum would be
	// mistaken for missing rows.
	if next := e.next(); next != nil {
		last := bucketOfKey(next)
		maps.DeleteFunc(all, func(b uint32, _ struct{}) bool { return b > last })
	}
	return slices.Sorted(maps.Keys(all))
}

// part is what a member has of a bucket.
type part struct {
	rows, bytes, sum uint64
	// cut is the key at which the member stopped inside the bucket, or empty if it read all of it.
	cut string
}

func (p part) String() string {
	switch {
	case p.rows == 0:
		return "no rows"
	case p.cut != "":
		return fmt.Sprintf("%d rows with sum %016x up to key %x", p.rows, p.sum, p.cut)
	}
	return fmt.Sprintf("%d rows with sum %016x", p.rows, p.sum)
}

func partOf(s *v1.SumRowsResponse, bucket uint32) (p part) {
	if i, ok := slices.BinarySearchFunc(s.GetParts(), bucket, func(p *v1.SumRowsResponse_Part, b uint32) int {
		return cmp.Compare(p.GetBucket(), b)
	}); ok {
		sum := s.GetParts()[i]
		p = part{rows: sum.GetRows(), bytes: sum.GetBytes(), sum: sum.GetSum()}
	}
	// The checksum covers only part of this bucket, so the key at which it stopped is compared too.
	if len(s.GetNext()) > 0 && bucketOfKey(s.GetNext()) == bucket {
		p.cut = string(s.GetNext())
	}
	return p
}

// bucketOfKey returns the bucket of a key as the engine has it.
func bucketOfKey(key []byte) uint32 { return binary.BigEndian.Uint32(key) }

// metaSame is the prefix of the names under which the metadata records that a member's copy agrees
// with all other members. It is followed by the member; the text is the name of the copy.
const metaSame = "same/"

// sameCopies returns those copies, by member.
func (s *Storage) sameCopies() map[string]string {
	s.metadata.mu.Lock()
	defer s.metadata.mu.Unlock()
	same := map[string]string{}
	for name, text := range s.metadata.text {
		if member, ok := strings.CutPrefix(name, metaSame); ok {
			same[member] = text
		}
	}
	return same
}

// comparePass is a comparison of all rows, part by part, in which all members have agreed so far.
type comparePass struct {
	next   []byte            // where the next part begins; nil if there is no such comparison
	copies map[string]string // of the members that have one
}

// noteSame keeps track of the comparisons. Once all parts of the rows have been found equal on all
// members, it records their copies.
func (s *Storage) noteSame(ctx context.Context, from []byte, found *evidence, resp *v1.CompareRowsResponse) error {
	// Any difference or missing member ends the pass. Only an unbroken one proves that a
	// copy is right.
	was := s.pass
	s.pass = comparePass{}
	copies := map[string]string{}
	for id, sums := range found.sums {
		if sums.GetCopy() != "" {
			copies[id] = sums.GetCopy()
		}
	}
	switch {
	case len(resp.GetDifferences()) > 0 || len(resp.GetMissing()) > 0:
		return nil
	case len(from) > 0 && (!bytes.Equal(from, was.next) || !maps.Equal(copies, was.copies)):
		return nil // this is not the next part, or a member has been filled in the meantime
	case len(resp.GetNext()) > 0:
		s.pass = comparePass{next: resp.GetNext(), copies: copies}
		return nil
	}
	// All members agree in all rows, so nobody is wrong any more.
	clear(s.outvoted)
	noted := s.sameCopies()
	for _, id := range slices.Sorted(maps.Keys(copies)) {
		if noted[id] == copies[id] {
			continue
		}
		if err := s.setMetadata(ctx, metaSame+id, copies[id]); err != nil {
			return err
		}
	}
	for _, id := range slices.Sorted(maps.Keys(noted)) {
		if copies[id] == "" { // it is no longer a member
			if err := s.setMetadata(ctx, metaSame+id, ""); err != nil {
				return err
			}
		}
	}
	return nil
}
