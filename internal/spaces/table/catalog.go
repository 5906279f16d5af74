package table

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/spaces/table/tuple"
)

// Reader is a *storage.View or a *storage.Tx.
type Reader interface {
	Inherited(key []byte) ([]byte, bool, error)
	Get(space storage.Space, key []byte) ([]byte, bool, error)
	Scan(space storage.Space, from, to []byte, reverse bool, fn func(key, value []byte) bool) error
}

const (
	layoutVersion = 1
	headerLen     = 5 // the version, and the length of the schema
	// maxCached limits the schemas in a Catalog.
	maxCached = 64
)

// build is an index that writes maintain already, but that lacks entries for older rows.
type build struct {
	Space, Index string
	From         []byte // rows with smaller primary keys have their entries
}

// state is what a bucket stores about a schema. Its Version is 0 if it does not have the schema.
type state struct {
	*decoded
	builds []build
}

func (s state) encode() []byte {
	header := binary.BigEndian.AppendUint32([]byte{layoutVersion}, uint32(len(s.raw)))
	return slices.Concat(header, []byte(s.raw), tuple.Marshal(s.builds))
}

// decoded is a valid schema that many buckets share.
type decoded struct {
	Schema
	raw      string
	accepted sync.Map // Ref → *Space
}

// Catalog opens tables, and saves decoding the same schema for every call. The zero value is ready,
// and it is safe for concurrent use.
type Catalog struct {
	mu      sync.Mutex
	schemas map[string]*decoded
}

func (c *Catalog) decode(raw []byte) (*decoded, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.schemas[string(raw)]; d != nil {
		return d, nil
	}
	schema, err := tuple.Unmarshal[Schema](raw)
	if err != nil {
		return nil, err
	}
	if err := schema.Check(); err != nil {
		return nil, err
	}
	if c.schemas == nil || len(c.schemas) >= maxCached {
		c.schemas = map[string]*decoded{}
	}
	d := &decoded{Schema: schema, raw: string(raw)}
	c.schemas[d.raw] = d
	return d, nil
}

func (c *Catalog) state(r Reader, schema string) (s state, err error) {
	b, ok, err := r.Inherited([]byte(schema))
	if err != nil || !ok {
		return state{decoded: &decoded{}}, err
	}
	if len(b) < headerLen || b[0] != layoutVersion {
		return s, engine.Fatal(fmt.Errorf("schema %s was stored by a newer version of Switchyard; upgrade this node", schema))
	}
	end := min(headerLen+int(binary.BigEndian.Uint32(b[1:])), len(b))
	if s.decoded, err = c.decode(b[headerLen:end]); err == nil {
		s.builds, err = tuple.Unmarshal[[]build](b[end:])
	}
	return s, err
}

// Open returns the rows of a space in a bucket, if they have the format that the caller expects.
func (c *Catalog) Open(r Reader, ref Ref) (*Table, error) {
	s, err := c.state(r, ref.Schema)
	if err != nil {
		return nil, err
	}
	if space, ok := s.accepted.Load(ref); ok {
		return s.table(r, space.(*Space)), nil
	}
	space := s.space(ref.Space)
	if space == nil || ref.Fields < 1 || ref.Fields > len(space.Fields) || space.Ref(ref.Schema, ref.Fields) != ref {
		return nil, Errorf(ErrSchema, "a bucket has version %d of schema %s, in which space %s is missing or has other fields; call Migrate", s.Version, ref.Schema, ref.Space)
	}
	s.accepted.Store(ref, space)
	return s.table(r, space), nil
}

func (s state) table(r Reader, space *Space) *Table {
	return &Table{r: r, space: space, prefix: s.Name + "\x00" + space.Name + "\x00", builds: s.builds}
}
