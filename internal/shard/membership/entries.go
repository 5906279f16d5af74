package membership

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
)

// Limits of entries. One entry fits a packet of gossip.
const (
	MaxEntryKey   = 128
	MaxEntryValue = 512
	MaxEntries    = 4096
)

// Fact is a small value that all nodes get.
type Entry struct {
	Key   string
	Value []byte // not to be changed; empty says that the entry holds no more
	// Version: the highest wins. What counts it up is up to those who publish under the
	// key, for example the term of a replica set's master.
	Version uint64
	// Node is who published it; of equal versions the greater name wins.
	Node string
}

// newer says whether f replaces old. It is a total order, so all nodes end with the same.
func (f Entry) newer(old Entry) bool {
	return cmp.Or(cmp.Compare(f.Version, old.Version), cmp.Compare(f.Node, old.Node), bytes.Compare(f.Value, old.Value)) > 0
}

func (f Entry) check() error {
	switch {
	case f.Key == "" || len(f.Key) > MaxEntryKey:
		return fmt.Errorf("membership: an entry key must be 1 to %d bytes, but %.20q is %d", MaxEntryKey, f.Key, len(f.Key))
	case len(f.Value) > MaxEntryValue:
		return fmt.Errorf("membership: the value of entry %q is %d bytes; the limit is %d", f.Key, len(f.Value), MaxEntryValue)
	case f.Node == "" || len(f.Node) > MaxName:
		return fmt.Errorf("membership: entry %q names no node", f.Key)
	}
	return nil
}

// metadata are the newest of each key.
type metadata map[string]Entry

// merge takes an entry in and says whether it was news.
func (t metadata) merge(f Entry) (bool, error) {
	if err := f.check(); err != nil {
		return false, err
	}
	old, ok := t[f.Key]
	if ok && !f.newer(old) {
		return false, nil
	}
	if !ok && len(t) >= MaxEntries {
		return false, fmt.Errorf("membership: reached the limit of %d entries; dropping %q", len(t), f.Key)
	}
	t[f.Key] = f
	return true, nil
}

// all in the order of their keys.
func (t metadata) all() []Entry {
	list := make([]Entry, 0, len(t))
	for _, f := range t {
		list = append(list, f)
	}
	slices.SortFunc(list, func(a, b Entry) int { return cmp.Compare(a.Key, b.Key) })
	return list
}

// entriesVersion is the first byte of entries on the wire.
const entriesVersion = 1

// appendEntries makes a message of entries; the cluster's id keeps those of others out.
func appendEntries(b []byte, cluster string, list ...Entry) []byte {
	b = appendString(append(b, entriesVersion), cluster)
	for _, f := range list {
		b = appendString(b, f.Key)
		b = appendString(b, f.Value)
		b = binary.AppendUvarint(b, f.Version)
		b = appendString(b, f.Node)
	}
	return b
}

// readEntries reads a message of entries of a cluster. It keeps nothing of b.
func readEntries(b []byte, cluster string) ([]Entry, error) {
	if len(b) == 0 {
		return nil, nil
	}
	if b[0] != entriesVersion {
		return nil, fmt.Errorf("membership: entries have version %d, but this node supports %d", b[0], entriesVersion)
	}
	r := reader{b: b[1:]}
	if from := string(r.bytes()); from != cluster {
		return nil, fmt.Errorf("membership: entries belong to cluster %.64q, not %q", from, cluster)
	}
	var list []Entry
	for len(r.b) > 0 {
		f := Entry{Key: string(r.bytes()), Value: bytes.Clone(r.bytes()), Version: r.uvarint(), Node: string(r.bytes())}
		if r.bad {
			return nil, fmt.Errorf("membership: entries are truncated")
		}
		list = append(list, f)
	}
	return list, nil
}
