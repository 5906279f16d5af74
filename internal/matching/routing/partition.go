package routing

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// Partition names one partition of a queue. Number 0 is the root.
type Partition struct {
	Namespace string
	Queue     string
	Number    int32
	// Sticky is the worker whose own queue this is, empty for a normal partition.
	// A sticky queue has one partition, number 0, and no place in the tree.
	Sticky string
}

// Key is the partition's sharding key: "namespace:queue:task" for the root, with
// "/number" behind it for the others, and with "@worker" for a sticky queue. Names
// can't contain a colon, so keys never collide.
func (p Partition) Key() string {
	var room [256]byte
	return string(p.appendKey(room[:0]))
}

func (p Partition) appendKey(b []byte) []byte {
	b = append(append(b, p.Namespace...), ':')
	b = append(append(b, p.Queue...), ":task"...)
	switch {
	case p.Sticky != "":
		b = append(append(b, '@'), p.Sticky...)
	case p.Number != 0:
		b = strconv.AppendInt(append(b, '/'), int64(p.Number), 10)
	}
	return b
}

// ParseKey is the inverse of Key.
func ParseKey(key string) (p Partition, ok bool) {
	p.Namespace, key, _ = strings.Cut(key, ":")
	if p.Queue, key, ok = strings.Cut(key, ":task"); !ok || key == "" {
		return p, ok
	}
	if key[0] == '@' {
		p.Sticky = key[1:]
		return p, true
	}
	n, err := strconv.ParseInt(key[1:], 10, 32)
	p.Number = int32(n)
	return p, key[0] == '/' && err == nil
}

// IsRoot says whether it is the root of a tree.
func (p Partition) IsRoot() bool { return p.Number == 0 && p.Sticky == "" }

// Parent is the partition to which this one forwards, if it has one.
func (p Partition) Parent() (Partition, bool) {
	n, ok := Parent(p.Number)
	if !ok || p.Sticky != "" {
		return Partition{}, false
	}
	p.Number = n
	return p, true
}

// Sibling is another partition of the same queue.
func (p Partition) Sibling(n int32) Partition {
	return Partition{Namespace: p.Namespace, Queue: p.Queue, Number: n}
}

// Hash is the 32-bit hash of the key; it decides the bucket. It does not allocate for names of usual length.
func (p Partition) Hash() uint32 {
	var room [256]byte
	return keyspace.HashShort(p.appendKey(room[:0]))
}

func (p Partition) String() string {
	if p.Sticky != "" {
		return fmt.Sprintf("%s/%s@%s", p.Namespace, p.Queue, p.Sticky)
	}
	return fmt.Sprintf("%s/%s/%d", p.Namespace, p.Queue, p.Number)
}

// Root is the first partition of a queue, which keeps its counts.
func Root(namespace, queue string) Partition { return Partition{Namespace: namespace, Queue: queue} }
