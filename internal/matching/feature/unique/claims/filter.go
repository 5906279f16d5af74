package claims

import (
	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/turn"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Most unique values are new, and proving that in the store takes a seek in each of its levels. So a partition that gets many
// keeps a filter of those in its index. Values cannot be taken out of it, so a full one is replaced by scanning the index.
//
// A filter has every value that is claimed: those that were written since it was created come from Index.put, and its scan
// begins when all earlier ones are durable.

const (
	// filterGrowth is the capacity of a filter as a multiple of the values with which it begins.
	filterGrowth = 3
	// maxFilterValues bounds a filter to 16 MiB.
	maxFilterValues = 8 << 20
)

type filters struct {
	current *unique.Filter // nil until the first scan has ended
	// added counts the unique tasks since the last scan began, and scanned the claims that it has found.
	added, scanned int

	next    *unique.Filter // nil unless a scan is under way
	after   uint64         // the scan begins when this batch is durable
	from    []byte         // its position
	reading bool
}

func (f *filters) add(name rows.UniqueName) {
	hash := unique.Hash(name)
	f.current.Add(hash)
	f.next.Add(hash)
}

// needsScan reports whether a new filter is worth its scan. Each add pays for a bounded number of scanned rows.
func (f *filters) needsScan(minAdds int) bool {
	if f.current != nil && !f.current.Full() {
		return false
	}
	if f.scanned > maxFilterValues/2 {
		return f.added > f.scanned/4
	}
	return f.added > minAdds
}

// HasFilter reports whether IsNew can be true.
func (x *Index) HasFilter() bool { return x.filters.current != nil }

// IsNew reports whether it is certain, without a read, that nothing claims a value.
func (x *Index) IsNew(name rows.UniqueName) bool {
	return !x.filters.current.MayHave(unique.Hash(name))
}

// Bytes returns the memory of the filters.
func (x *Index) Bytes() int { return x.filters.current.Bytes() + x.filters.next.Bytes() }

// PlanScan begins a scan if one is worth it, and returns its next read when it is time for that. The sizes follow recentIDs, which
// has the same purpose for ids.
func (x *Index) PlanScan(recentIDs int, now turn.State) (_ Scan, ok bool) {
	f := &x.filters
	if f.reading || now.Closing {
		return Scan{}, false
	}
	if f.next == nil {
		if !f.needsScan(recentIDs / 128) {
			return Scan{}, false
		}
		// Windows outlast their tasks, so only a scan can count them.
		expected := max(f.scanned, min(f.scanned+f.added, int(x.meta.Length())))
		capacity := min(max(filterGrowth*expected, recentIDs/2), maxFilterValues)
		*f = filters{current: f.current, next: unique.NewFilter(capacity), after: now.Newest}
	}
	f.reading = now.Readable(f.after)
	return Scan{from: f.from, limit: 1 + recentIDs/16}, f.reading
}

// Scan asks for a page of the index.
type Scan struct {
	from  []byte
	limit int
}

// Page answers Scan.
type Page struct {
	hashes []uint64
	next   []byte // nil after the last page
}

// Run reads the page.
func (r Scan) Run(v rows.View, uid uint64) (page Page, err error) {
	page.next, err = rows.ClaimedNames(v, uid, r.from, r.limit, func(name rows.UniqueName) {
		page.hashes = append(page.hashes, unique.Hash(name))
	})
	return page, err
}

// Scanned takes the result of a Scan.
func (x *Index) Scanned(page Page) {
	f := &x.filters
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
