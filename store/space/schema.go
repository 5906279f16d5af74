package space

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"github.com/switchyard-dev/switchyard/internal/spaces/crud"
	"github.com/switchyard-dev/switchyard/internal/spaces/table"
	"github.com/switchyard-dev/switchyard/store"
)

// Schema is one version of a set of spaces and their functions. Declare all of them in one package
// before you use any, typically as package-level variables.
type Schema struct {
	def       table.Schema
	functions []func(*store.Functions)
	catalog   table.Catalog
	used      atomic.Bool
}

// NewSchema declares a schema. Schemas with different names share nothing. Versions start at 1;
// increase the version whenever you add a space or field, or add, change or remove an index.
//
// All names in this package start with a letter, and have up to 64 bytes of letters, digits, _ and -.
func NewSchema(name string, version int) *Schema {
	s := &Schema{def: table.Schema{Name: name, Version: version}}
	must(s.def.Check())
	return s
}

// Register adds the schema's functions to a node: pass it to server.New. A schema without
// functions does not need it.
func (s *Schema) Register(f *store.Functions) {
	s.used.Store(true)
	for _, register := range s.functions {
		register(f)
	}
}

// Migrate brings all buckets to this version, and returns when their indexes are built. It works
// in small steps, while the spaces remain in use. It changes nothing if the cluster has this
// version or a newer one, so every instance of a program can call it when it starts, also
// concurrently. Only ctx limits its duration. After an error, the next call continues the work.
// If callers declare the same version differently, one wins and the others change nothing.
//
// It fails with [ErrSchema] if this version cannot follow the stored one, with [ErrDuplicate] if
// rows violate a new unique index, and with [store.Unavailable] while bucket_count is being doubled.
func (s *Schema) Migrate(ctx context.Context, c *store.Client) error {
	s.used.Store(true)
	return crud.Migrate(ctx, c, s.def)
}

func (s *Schema) mustBeUnused(name string) {
	if s.used.Load() {
		must(invalid("%s is declared after schema %s was used", name, s.def.Name))
	}
}

func (s *Schema) add(space table.Space) {
	s.mustBeUnused(space.Name)
	s.def.Spaces = append(s.def.Spaces, space)
	// Reordering declarations must not change the schema.
	slices.SortFunc(space.Indexes, func(a, b table.Index) int { return cmp.Compare(a.Name, b.Name) })
	slices.SortFunc(s.def.Spaces, func(a, b table.Space) int { return cmp.Compare(a.Name, b.Name) })
	must(s.def.Check())
}

// formats returns the spaces as they were in a version.
func (s *Schema) formats(version int) map[string]table.Ref {
	refs := map[string]table.Ref{}
	for _, space := range s.def.Spaces {
		n := 0
		for n < len(space.Fields) && space.Fields[n].Since <= version {
			n++
		}
		if space.Since <= version {
			refs[space.Name] = space.Ref(s.def.Name, n)
		}
	}
	return refs
}
