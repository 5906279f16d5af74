package table

import (
	"regexp"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/switchyard-dev/switchyard/internal/spaces/table/tuple"
)

// These limits decide whether commands succeed, so they are the same on all members.
const (
	maxSpaces   = 256
	maxFields   = 256
	maxIndexes  = 32
	maxKeyBytes = 4 << 10
	maxRowBytes = 1 << 20
)

// Schema is one version of a set of spaces.
type Schema struct {
	Name    string
	Version int
	Spaces  []Space
}

// Space is the format of a table. Key, Shard and the parts of indexes are positions in Fields.
type Space struct {
	Name       string
	Since      int
	Fields     []Field
	Key, Shard []int
	Indexes    []Index
}

// Field is a column.
type Field struct {
	Name, Type string // see tuple.Describe
	Since      int
	Zero       []byte // the value in rows that were written without the field
}

func (f Field) nullable() bool { return strings.HasPrefix(f.Type, "*") }

// Index is a secondary index. The zero value stands for the primary key.
type Index struct {
	Name   string
	Parts  []int
	Unique bool
}

func (x Index) equal(y Index) bool {
	return x.Name == y.Name && x.Unique == y.Unique && slices.Equal(x.Parts, y.Parts)
}

// Index finds an index by its name.
func (s *Space) Index(name string) (Index, bool) {
	for _, x := range s.Indexes {
		if x.Name == name {
			return x, true
		}
	}
	return Index{}, name == ""
}

// Ref names a space, and says what a caller takes its format to be.
type Ref struct {
	Schema, Space string
	Fields        int // the caller knows the first so many
	Fingerprint   uint64
}

// Ref returns the reference of a caller that knows the first n fields.
func (s *Space) Ref(schema string, n int) Ref {
	format := Space{Since: s.Since, Fields: s.Fields[:n], Key: s.Key, Shard: s.Shard}
	return Ref{schema, s.Name, n, xxhash.Sum64(tuple.Marshal(format))}
}

func (s *Schema) space(name string) *Space {
	if i := slices.IndexFunc(s.Spaces, func(x Space) bool { return x.Name == name }); i >= 0 {
		return &s.Spaces[i]
	}
	return nil
}

var (
	validName    = regexp.MustCompile(`^\pL[\pL\d_-]*$`)
	shardingType = regexp.MustCompile(`^(u?int\d+|string|bytes|bool|\[16\]byte)$`)
)

// Names checks that names are valid and distinct.
type Names map[string]bool

// Add adds the name of a thing of some kind.
func (n Names) Add(kind, name string) error {
	if len(name) > 64 || !validName.MatchString(name) {
		return Errorf(ErrInvalid, "%s %.70q: a name starts with a letter, and has up to 64 bytes of letters, digits, _ and -", kind, name)
	}
	if n[kind+" "+name] {
		return Errorf(ErrInvalid, "%s %s is declared twice", kind, name)
	}
	n[kind+" "+name] = true
	return nil
}

// Check reports what is wrong with a schema by itself.
func (s *Schema) Check() error {
	names := Names{}
	if err := names.Add("schema", s.Name); err != nil {
		return err
	}
	if s.Version < 1 || len(s.Spaces) > maxSpaces {
		return Errorf(ErrInvalid, "schema %s needs a version of at least 1, and can have up to %d spaces", s.Name, maxSpaces)
	}
	for _, space := range s.Spaces {
		if err := names.Add("space", space.Name); err != nil {
			return err
		}
		if err := space.check(s.Version); err != nil {
			return err
		}
	}
	return nil
}

func (s *Space) check(version int) error {
	bad := func(format string, args ...any) error {
		return Errorf(ErrInvalid, "space "+s.Name+": "+format, args...)
	}
	valid := func(parts []int) bool {
		sorted := slices.Compact(slices.Sorted(slices.Values(parts)))
		return len(parts) > 0 && len(sorted) == len(parts) && sorted[0] >= 0 && sorted[len(sorted)-1] < len(s.Fields)
	}
	// Only rows with the same sharding key are certain to meet in one bucket, where they can be compared.
	local := func(parts []int) bool { return containsAll(parts, s.Shard) }
	switch {
	case len(s.Fields) > maxFields || len(s.Indexes) > maxIndexes:
		return bad("it can have up to %d fields and %d indexes", maxFields, maxIndexes)
	case s.Since < 1 || s.Since > version:
		return bad("it exists since version %d, but the schema has version %d", s.Since, version)
	case !valid(s.Key) || !valid(s.Shard):
		return bad("the primary key and the sharding key each need one or more distinct fields")
	case !local(s.Key):
		return bad("the primary key must contain all fields of the sharding key")
	}
	names := Names{}
	for i, f := range s.Fields {
		switch err := names.Add("field", f.Name); {
		case err != nil:
			return err
		case f.Since > version:
			return bad("field %s exists since version %d, but the schema has version %d", f.Name, f.Since, version)
		case f.Since > s.Since && slices.Contains(s.Key, i):
			return bad("field %s of the primary key must be as old as the space", f.Name)
		case slices.Contains(s.Shard, i) && !shardingType.MatchString(f.Type):
			return bad("field %s of the sharding key must be an integer, string, []byte, bool or UUID", f.Name)
		}
	}
	for _, x := range s.Indexes {
		switch err := names.Add("index", x.Name); {
		case err != nil:
			return err
		case !valid(x.Parts):
			return bad("index %s needs one or more distinct fields", x.Name)
		case x.Unique && !local(x.Parts):
			return bad("unique index %s must contain all fields of the sharding key; to make other fields unique, make them the primary key of a second space", x.Name)
		}
	}
	return nil
}

// follows reports why s cannot replace an older version: rows and programs of that one must go on working.
func (s *Schema) follows(old *Schema) error {
	for _, was := range old.Spaces {
		now, n := s.space(was.Name), len(was.Fields)
		if now == nil {
			return Errorf(ErrSchema, "space %s of version %d cannot be removed", was.Name, old.Version)
		}
		if len(now.Fields) < n || now.Ref(s.Name, n) != was.Ref(s.Name, n) || len(now.Fields) > n && now.Fields[n].Since <= old.Version {
			return Errorf(ErrSchema, "space %s must keep the keys and fields of version %d, and new fields need the tag `space:\",since=%d\"`", was.Name, old.Version, s.Version)
		}
	}
	for _, now := range s.Spaces {
		if old.space(now.Name) == nil && now.Since <= old.Version {
			return Errorf(ErrSchema, "space %s is new, so it needs the option space.Since(%d)", now.Name, s.Version)
		}
	}
	return nil
}

// checkUnique refuses a unique index that relies on a new field to tell rows apart: the rows and
// programs of the old version all have the same value there. s must follow old.
func (s *Schema) checkUnique(old *Schema) error {
	for _, was := range old.Spaces {
		now := s.space(was.Name)
		for _, x := range now.Indexes {
			added := slices.DeleteFunc(slices.Clone(x.Parts), func(i int) bool { return i < len(was.Fields) })
			nullable := slices.ContainsFunc(added, func(i int) bool { return now.Fields[i].nullable() })
			if x.Unique && len(added) > 0 && !nullable && !was.distinguishes(x.Parts) {
				return Errorf(ErrSchema, "unique index %s of space %s has the new field %s, which is zero in all rows of version %d; make it a pointer, or fill it first and add the index in a later version", x.Name, now.Name, now.Fields[added[0]].Name, old.Version)
			}
		}
	}
	return nil
}

// distinguishes reports whether some fields include those of the primary key or of a unique index.
func (s *Space) distinguishes(parts []int) bool {
	return containsAll(parts, s.Key) || slices.ContainsFunc(s.Indexes, func(x Index) bool { return x.Unique && containsAll(parts, x.Parts) })
}

func containsAll(parts, wanted []int) bool {
	return !slices.ContainsFunc(wanted, func(f int) bool { return !slices.Contains(parts, f) })
}
