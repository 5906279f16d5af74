package partition

import (
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Most unique values are new, and proving that in the store takes a seek in each of its levels. So a partition that gets many
// keeps a filter of those in its index. Values cannot be taken out of it, so a full one is replaced by scanning the index.
//
// A filter has every value that is claimed: those that were written since it was created come from putClaim, and its scan
// begins when all earlier ones are durable.

const (
	// filterGrowth is the capacity of a filter as a multiple of the values with which it begins.
	filterGrowth = 3
	// maxFilterValues bounds a filter to 16 MiB.
	maxFilterValues = 8 << 20
)

// valueFilters is the state of the filters.
type valueFilters struct {
	current *unique.Filter // nil until the first scan has ended
	// added counts the unique tasks since the last scan began, and scanned the claims that it has found.
	added, scanned int

	next    *unique.Filter // nil unless a scan is under way
	after   uint64         // the scan begins when this batch is durable
	from    []byte         // its position
	reading bool
}

func (f *valueFilters) add(name rows.UniqueName) {
	hash := unique.Hash(name)
	f.current.Add(hash)
	f.next.Add(hash)
}

func (f *valueFilters) isNew(name rows.UniqueName) bool { return !f.current.MayHave(unique.Hash(name)) }

// needsScan reports whether a new filter is worth its scan. Each add pays for a bounded number of scanned rows.
func (f *valueFilters) needsScan(minAdds int) bool {
	if f.current != nil && !f.current.Full() {
		return false
	}
	if f.scanned > maxFilterValues/2 {
		return f.added > f.scanned/4
	}
	return f.added > minAdds
}

// planFilter begins a scan, or asks for its next page. The sizes follow Limits.RecentIDs, which has the same purpose for ids.
func (c *Partition) planFilter() {
	f := &c.unique.filters
	if f.reading || c.closing {
		return
	}
	if f.next == nil {
		if !f.needsScan(c.limits.RecentIDs / 128) {
			return
		}
		// Windows outlast their tasks, so only a scan can count them.
		expected := max(f.scanned, min(f.scanned+f.added, int(c.m.Length())))
		capacity := min(max(filterGrowth*expected, c.limits.RecentIDs/2), maxFilterValues)
		*f = valueFilters{current: f.current, next: unique.NewFilter(capacity), after: c.batches}
	}
	if c.turn().Readable(f.after) {
		f.reading = true
		c.reads = append(c.reads, scanValues{from: f.from, limit: 1 + c.limits.RecentIDs/16})
	}
}

// scanValues asks for a page of the index.
type scanValues struct {
	from  []byte
	limit int
}

// scannedValues answers scanValues. next is nil after the last page.
type scannedValues struct {
	hashes []uint64
	next   []byte
}

func (r scanValues) Run(v rows.View, uid uint64) (_ Event, err error) {
	var page scannedValues
	page.next, err = rows.ClaimedNames(v, uid, r.from, r.limit, func(name rows.UniqueName) {
		page.hashes = append(page.hashes, unique.Hash(name))
	})
	return page, err
}

func (page scannedValues) step(c *Partition) {
	if !c.ended() {
		return
	}
	f := &c.unique.filters
	for _, hash := range page.hashes {
		f.next.Add(hash)
	}
	f.scanned += len(page.hashes)
	f.from = page.next
	f.reading = false
	if page.next == nil {
		f.current = f.next
		f.next = nil
	}
}

// addNewValues decides the parked adds in a round without reads, up to the first that has a value that may be claimed.
func (c *Partition) addNewValues() {
	u := &c.unique
	if len(u.parked) == 0 || u.round != nil || u.filters.current == nil {
		return
	}
	requests := slices.IndexFunc(u.parked, c.needsRead)
	if requests < 0 {
		requests = len(u.parked)
	}
	if requests > 0 {
		c.beginRound()
		c.takeRequests(u.round, requests)
		c.decideRound()
	}
}

func (c *Partition) needsRead(ev AnyRequest) bool {
	a, ok := ev.(*Add)
	for i := 0; ok && i < len(a.Items); i++ {
		if it := &a.Items[i]; it.needsValue() && !c.unique.filters.isNew(it.Constraints.UniqueName()) {
			return true
		}
	}
	return false
}
