package depth

import (
	"encoding/binary"
	"iter"
	"math"
	"math/bits"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// census adds up what the pages say. The zero value is empty.
type census struct {
	// These are by the key of the queue's row. There may be millions of queues, so they are packed.
	queues map[string]string
	until  map[string]int64 // when the numbers of a queue change without a write, if ever; in unix nanoseconds

	ownerless []routing.Partition // those that need an owner
	changed   bool                // since the last summary
}

func keyOf(id routing.Partition) string { return id.Namespace + "\x00" + id.Queue }

// get returns a queue, which is empty if it is not known.
func (c *census) get(key string) queue { return unpack(key, c.queues[key]) }

// take is like get, and forgets the queue.
func (c *census) take(key string) queue {
	q := c.get(key)
	delete(c.queues, key)
	delete(c.until, key)
	c.changed = true
	return q
}

func (c *census) put(key string, q *queue) {
	if c.queues == nil {
		c.queues = map[string]string{}
	}
	both := key + q.pack() // one allocation, and one miss of the cache
	c.queues[both[:len(key)]], c.changed = both[len(key):], true
}

// expire notes a time at which a queue has to be read again.
func (c *census) expire(key string, at int64) {
	if at == rows.Never {
		return
	}
	if c.until == nil {
		c.until = map[string]int64{}
	}
	c.until[key] = earlier(c.until[key], at)
}

// all yields each queue, which is valid until the next.
func (c *census) all() iter.Seq[*queue] {
	return func(yield func(*queue) bool) {
		var q queue
		for key, packed := range c.queues {
			if q = unpack(key, packed); !yield(&q) {
				return
			}
		}
	}
}

// pack returns the flags of a queue, a bit for each of its numbers that is not 0, and those numbers.
func (q *queue) pack() string {
	var buf [128]byte
	b := buf[:3]
	for i, set := range [...]bool{q.exists, q.paused, q.use.Letters, q.use.Worked} {
		if set {
			b[0] |= 1 << i
		}
	}
	var present uint16
	for i, n := range [packedNumbers]int64{
		q.ready, q.delayed, q.retrying, q.leased, q.dead, q.held, q.oldest, q.heldSince,
		int64(q.polled), int64(q.known), int64(q.withTasks), int64(q.withIDs),
		int64(math.Float64bits(q.limits.RateLimit) ^ noRateLimit), int64(q.limits.Concurrency) + 1, q.kept, q.keptBytes,
	} {
		if n != 0 {
			present, b = present|1<<i, binary.AppendVarint(b, n)
		}
	}
	binary.BigEndian.PutUint16(b[1:], present)
	return string(b)
}

const packedNumbers = 16

var noRateLimit = math.Float64bits(-1)

func unpack(key, packed string) (q queue) {
	q.namespace, q.name, _ = strings.Cut(key, "\x00")
	if packed == "" {
		return q
	}
	b := []byte(packed)
	flags, present := b[0], binary.BigEndian.Uint16(b[1:])
	var n [packedNumbers]int64
	for b = b[3:]; present != 0; present &= present - 1 {
		value, size := binary.Varint(b)
		n[bits.TrailingZeros16(present)], b = value, b[size:]
	}
	q.exists, q.paused, q.use = flags&1 != 0, flags&2 != 0, rows.Use{Letters: flags&4 != 0, Worked: flags&8 != 0}
	q.ready, q.delayed, q.retrying, q.leased, q.dead, q.held, q.oldest, q.heldSince = n[0], n[1], n[2], n[3], n[4], n[5], n[6], n[7]
	q.polled, q.known, q.withTasks, q.withIDs = int32(n[8]), int32(n[9]), int32(n[10]), int32(n[11])
	q.limits = Limits{math.Float64frombits(uint64(n[12]) ^ noRateLimit), int32(n[13] - 1)}
	q.kept, q.keptBytes = n[14], n[15]
	return q
}

// maxOwnerless bounds how many partitions one measurement has loaded, and how many reclaimed. The next one finds the others.
const maxOwnerless = 1000

// page adds a result of fnRead. It returns what that has cost, and where the bucket's next page begins: empty if there is
// none.
func (c *census) page(result []byte) (cost int, next []byte, err error) {
	r := rows.Reader{Rest: result}
	if r.Byte() != readVersion {
		return 0, nil, rows.Corrupt("result of " + fnRead)
	}
	cost = int(r.U32())
	next = r.Bytes(int(r.U16()))
	for len(r.Rest) > 0 && !r.Bad {
		key := string(r.Bytes(int(r.U16())))
		if strings.Contains(key, "\x00") {
			q := c.get(key)
			q.exists, q.paused = true, r.Byte()&flagPaused != 0
			q.polled, q.known = int32(r.U16()), int32(r.U16())
			q.limits = readLimits(&r)
			c.put(key, &q)
			continue
		}
		flags, until := r.Byte(), int64(r.U64())
		var part queue
		if flags&flagBare == 0 {
			part = queue{ready: int64(r.U64()), delayed: int64(r.U64()), retrying: int64(r.U64()),
				leased: int64(r.U64()), dead: int64(r.U64()), held: int64(r.U64()), oldest: int64(r.U64()), heldSince: int64(r.U64())}
		}
		if flags&flagKept != 0 {
			part.kept, part.keptBytes = int64(r.U64()), int64(r.U64())
		}
		id, ok := routing.ParseKey(key)
		if !ok {
			return 0, nil, rows.Corrupt("key of a partition")
		}
		// A sticky queue belongs to one worker, and is not part of what the queue's other workers and DescribeQueue see.
		if id.Sticky != "" {
			continue
		}
		key = keyOf(id)
		q := c.get(key)
		q.add(&part)
		q.use.Add(rows.Use{Letters: flags&flagLetters != 0, Worked: flags&flagWorked != 0})
		if flags&flagBare == 0 {
			q.withIDs = max(q.withIDs, id.Number+1)
		}
		if part.tasks() > 0 {
			q.withTasks = max(q.withTasks, id.Number+1)
		}
		c.put(key, &q)
		c.expire(key, until)
		if flags&flagNeedsOwner != 0 && len(c.ownerless) < maxOwnerless {
			c.ownerless = append(c.ownerless, id)
		}
	}
	if r.Bad {
		return 0, nil, rows.Corrupt("result of " + fnRead)
	}
	return cost, next, nil
}

// stranded returns the last partition of each queue that has more of them than its row knows.
func (c *census) stranded() (ids []routing.Partition) {
	for q := range c.all() {
		switch root := routing.Root(q.namespace, q.name); {
		case len(ids) == maxOwnerless:
			return ids
		case q.exists && q.withIDs > q.known:
			ids = append(ids, root.Sibling(q.withIDs-1))
		case q.withTasks > q.polled:
			ids = append(ids, root.Sibling(q.withTasks-1))
		}
	}
	return ids
}
