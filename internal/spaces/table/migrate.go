package table

import (
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// All other commands wait for a step, so it indexes no more than this.
const (
	stepRows  = 128
	stepBytes = 256 << 10
)

// Migrated reports whether a bucket has an encoded Schema or a newer version, and is building none
// of its indexes. It fails if the bucket cannot be migrated to it.
func (c *Catalog) Migrated(r Reader, schema []byte) (bool, error) {
	_, _, done, err := c.compare(r, schema)
	return done, err
}

func (c *Catalog) compare(r Reader, schema []byte) (has state, want *decoded, done bool, err error) {
	if want, err = c.decode(schema); err != nil {
		return has, nil, false, err
	}
	switch has, err = c.state(r, want.Name); {
	case err != nil:
	case has.Version < want.Version:
		err = want.follows(&has.Schema)
	case has.Version == want.Version && has.raw != want.raw:
		err = Errorf(ErrSchema, "version %d of schema %s was stored with other spaces or indexes; increase the version", has.Version, has.Name)
	default:
		done = has.nextBuild(want) < 0
	}
	return has, want, done, err
}

// nextBuild returns the position of the first build of an index that a version has, or -1.
func (s state) nextBuild(of *decoded) int {
	return slices.IndexFunc(s.builds, func(b build) bool {
		x, _ := s.space(b.Space).Index(b.Index)
		space := of.space(b.Space)
		return space != nil && slices.ContainsFunc(space.Indexes, x.equal)
	})
}

// Migration is the encoded Schema that a caller wants, and the one that Decide has chosen for it:
// the same, or a newer version.
type Migration struct{ Wanted, Decided []byte }

// Decide begins a migration, and must always run on the same bucket. The others are only given
// schemas that this one has had, so callers that disagree cannot divide the buckets between them.
func (c *Catalog) Decide(tx *storage.Tx, schema []byte) (Migration, error) {
	s, want, _, err := c.compare(tx, schema)
	if err != nil {
		return Migration{}, err
	}
	if s.Version >= want.Version {
		return Migration{schema, []byte(s.raw)}, nil
	}
	// Only this bucket checks, because the others must be able to skip versions to catch up.
	if err := want.checkUnique(&s.Schema); err != nil {
		return Migration{}, err
	}
	m := Migration{schema, schema}
	_, err = c.Step(tx, m)
	return m, err
}

// Step takes a bucket one step further in a migration, and reports whether it has arrived.
// Steps may be repeated, and come from several callers. tx must see its own writes.
func (c *Catalog) Step(tx *storage.Tx, m Migration) (done bool, err error) {
	s, want, done, err := c.compare(tx, m.Wanted)
	if err != nil || done {
		return done, err
	}
	if s.Version < want.Version {
		s, err = c.upgrade(tx, m.Decided)
	} else {
		err = s.advance(tx, s.nextBuild(want))
	}
	if err != nil {
		return false, err
	}
	return s.nextBuild(want) < 0, tx.PutInherited([]byte(s.Name), s.encode())
}

// upgrade drops the indexes that the next version lacks, and plans the builds of its new ones.
func (c *Catalog) upgrade(tx *storage.Tx, schema []byte) (state, error) {
	s, to, _, err := c.compare(tx, schema)
	if err != nil || s.Version >= to.Version {
		return s, err
	}
	next := state{decoded: to}
	for _, was := range s.Spaces {
		t, now := s.table(tx, &was), to.space(was.Name)
		for _, x := range was.Indexes {
			if !slices.ContainsFunc(now.Indexes, x.equal) {
				from := t.key(x, nil)
				if err := tx.DeleteRange(storage.SpaceTables, from, prefixEnd(from)); err != nil {
					return s, err
				}
			} else if b := t.building(x); b != nil {
				next.builds = append(next.builds, *b)
			}
		}
		for _, x := range now.Indexes {
			if !slices.ContainsFunc(was.Indexes, x.equal) {
				next.builds = append(next.builds, build{Space: was.Name, Index: x.Name})
			}
		}
	}
	return next, nil
}

// advance indexes some more rows for one of the builds.
func (s *state) advance(tx *storage.Tx, i int) error {
	b := &s.builds[i]
	t := s.table(tx, s.space(b.Space))
	x, _ := t.space.Index(b.Index)
	keys := &cursor{t: t, from: t.key(Index{}, b.From), to: prefixEnd(t.key(Index{}, nil)), batch: stepRows}
	for rows, size := 0, 0; ; rows++ {
		if ok, err := keys.next(); err != nil || !ok {
			s.builds = slices.Delete(s.builds, i, i+1)
			return err
		}
		if rows == stepRows || size >= stepBytes {
			b.From = keys.at.key
			return nil
		}
		row, err := keys.row()
		if err != nil {
			return err
		}
		size += row.size()
		if err := t.admit(x, row); err != nil {
			return err
		}
		if err := tx.Put(storage.SpaceTables, row.Hash, t.entry(x, row), keys.at.key); err != nil {
			return err
		}
	}
}
