package fanout

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// searchToken is the content of a page token of SearchTasks.
type searchToken struct {
	search.Place
	// newest is when the last task was added before the first page.
	newest int64
	// inFronts says that the merge is over. The list goes on with what is left of the search.PartFront of each partition, by uid.
	inFronts    bool
	frontUID    uint64
	frontCursor string
	// merged says how far the merge has come in some fronts. It is encoded only with full, since older nodes do not know it.
	merged frontCursors
	full   bool
}

func (t *searchToken) Fields() []any {
	fields := []any{&t.Place, &t.newest, &t.inFronts, &t.frontUID, &t.frontCursor}
	if t.full {
		return append(fields, (*string)(&t.merged))
	}
	return fields
}

// mergedFronts is how many fronts take part in the merge, since a token is part of a URL.
const mergedFronts = 32

// frontCursors is a list of uid 8 | length 1 | cursor.
type frontCursors string

func (c frontCursors) decode() map[uint64]string {
	all := map[uint64]string{}
	for r := (rows.Reader{Rest: []byte(c)}); len(r.Rest) > 0 && !r.Bad; {
		uid := r.U64()
		all[uid] = string(r.Bytes(int(r.Byte())))
	}
	return all
}

func encodeFronts(all map[uint64]string) frontCursors {
	var b []byte
	for _, uid := range slices.Sorted(maps.Keys(all)) {
		if cursor := all[uid]; cursor != "" {
			b = append(append(binary.BigEndian.AppendUint64(b, uid), byte(len(cursor))), cursor...)
		}
	}
	return frontCursors(b)
}

// firstMatches is how many matches a partition is first asked for. Most partitions add little to a page, so it doubles from there.
const firstMatches = 8

// searchedPartition is a partition that may have matches.
type searchedPartition struct {
	id       routing.Partition
	args     searchArgs
	hasFresh bool
}

// taskSearch is a call of SearchTasks.
type taskSearch struct {
	q          *Queues
	req        *v1.SearchTasksRequest
	filter     string // encoded
	until      time.Time
	unreadable UnreadableCount
	full       bool // the level has feature.FullSearch

	mu         sync.Mutex // for the rest, while the partitions are opened
	token      searchToken
	resp       *v1.SearchTasksResponse
	bytes      int // of resp
	partitions map[uint64]*searchedPartition
	sources    []*search.Source
	fronts     map[uint64]string // the cursors of those in the merge, by uid
}

// SearchTasks lists the newest tasks that match; see TaskService.
func (q *Queues) SearchTasks(ctx context.Context, req *v1.SearchTasksRequest) (*v1.SearchTasksResponse, error) {
	filter, err := proto.MarshalOptions{Deterministic: true}.Marshal(req.GetFilter())
	if err != nil {
		return nil, err
	}
	s := &taskSearch{q: q, req: req, filter: string(filter), resp: &v1.SearchTasksResponse{}, partitions: map[uint64]*searchedPartition{}}
	s.token.At = cmp.Or(convert.BoundOf(req.GetFilter().GetAddedBefore()), rows.Never)
	list := fmt.Sprintf("newest tasks of %s %q %q %s", req.GetNamespace(), req.GetQueue(), req.GetText(), filter)
	if req.FailedWith != nil {
		list = fmt.Sprintf("failed with %q, %s", req.GetFailedWith(), list)
	}
	// The frontend has refused these if the level is too low. Ignoring them would list other tasks.
	s.full = q.level.Level() >= feature.Sixth || req.FailedWith != nil || req.GetFilter().GetNoChildren()
	s.token.full = s.full
	if b, err := readPageToken(req.GetPageToken(), list); err != nil || (b != nil && rows.Decode(b, &s.token) != nil) {
		return nil, errPageToken
	}
	s.fronts = s.token.merged.decode()
	if err := s.open(ctx); err != nil {
		return nil, err
	}
	s.until = listDeadline(ctx)
	s.unreadable = q.NewUnreadableCount(req.GetText() != "" || req.GetFilter().GetPayloadContains() != "")
	if !s.token.inFronts {
		err = s.merge(ctx)
	}
	done := false
	if err == nil && s.token.inFronts {
		done, err = s.listFronts(ctx)
	}
	if err != nil {
		return nil, err
	}
	s.resp.UnreadablePayloads = s.unreadable.Proto()
	if s.full && req.GetText() != "" {
		s.resp.FullSearch = new(true)
	}
	if s.token.At != rows.Never {
		s.resp.Reached = convert.Timestamp(s.token.At)
	}
	if !done {
		s.resp.NextPageToken = pageToken(list, rows.Encode(&s.token))
		s.resp.StoppedEarly = s.room() > 0
	}
	return s.resp, nil
}

func (s *taskSearch) open(ctx context.Context) error {
	queues, more, err := s.q.namedOrReadable(ctx, s.req.GetNamespace(), s.req.GetQueue())
	if err != nil {
		return err
	}
	s.resp.MoreQueues = more
	for _, row := range queues {
		if s.q.keepCompletedOf(row.GetConfig()) <= 0 {
			s.resp.QueuesKeepingNothing = append(s.resp.QueuesKeepingNothing, row.GetName())
		}
		s.resp.PayloadsWithheld = s.resp.PayloadsWithheld || !readsPayloads(ctx, row)
	}
	return s.q.eachTaskPartition(ctx, queues, s.openPartition)
}

func readsPayloads(ctx context.Context, row *v1.StoredQueue) bool {
	return access.Viewer(ctx).May(access.Payloads, row.GetNamespace(), row.GetName())
}

func (s *taskSearch) openPartition(ctx context.Context, row *v1.StoredQueue, id routing.Partition) error {
	m, ok, err := s.q.StoredMeta(ctx, id)
	if err != nil || !ok {
		return err
	}
	sources := search.NewQuery(convert.FilterOf(s.req.GetFilter()), "", false, &m).Sources()
	p := &searchedPartition{id: id, hasFresh: sources.Count(&m, rows.PartTail) > 0, args: searchArgs{
		partition: id.Key(), uid: m.UID, filter: s.filter, text: s.req.GetText(), readsPayloads: readsPayloads(ctx, row), matches: firstMatches,
		maxAttempts: cmp.Or(row.GetConfig().GetMaxAttempts(), partition.DefaultSettings().MaxAttempts), now: cmp.Or(row.GetFrozenAt(), s.q.now()),
		full: s.full, failedWith: s.req.GetFailedWith(),
	}}
	if s.req.GetFilter().GetSilent() && m.Counts.Leased > 0 {
		if p.args.silent, err = s.q.silentLeases(ctx, id); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	source := s.token.Enter(&m)
	var tasks int64
	for part := range rows.Parts {
		// A task of an earlier part may get here during the call.
		tasks += sources.Count(&m, part)
		if tasks == 0 || (part == rows.PartKept && !sources.Kept) {
			source.Skip(part)
		}
	}
	cursor, begun := s.fronts[m.UID]
	if p.hasFresh && (begun || (s.full && m.LongBacklog() && len(s.fronts) < mergedFronts)) {
		s.fronts[m.UID] = cursor
		source.Front = cursor
	} else {
		source.Skip(search.PartFront)
	}
	s.resp.Total += tasks
	if s.req.GetPageToken() == "" {
		s.token.newest = max(s.token.newest, m.LastAdded)
	}
	s.partitions[m.UID] = p
	s.sources = append(s.sources, source)
	return nil
}

// room returns how many more tasks the page takes.
func (s *taskSearch) room() int32 {
	if s.bytes >= api.PageBytes {
		return 0
	}
	return s.req.GetPageSize() - int32(len(s.resp.Tasks))
}

func (s *taskSearch) add(item search.Item) error {
	if item.Unreadable {
		s.unreadable.n++
	}
	if item.Match == "" {
		return nil
	}
	task := &v1.Task{}
	s.resp.Tasks = append(s.resp.Tasks, task)
	s.bytes += len(item.Match)
	return proto.Unmarshal([]byte(item.Match), task)
}

func (s *taskSearch) merge(ctx context.Context) error {
	m := search.NewMerge(s.token.Place, s.sources)
	for !m.Done() && s.room() > 0 {
		source, part, unread := m.Unread()
		if !unread {
			if err := s.add(m.Take()); err != nil {
				return err
			}
			continue
		}
		if m.Advanced && time.Now().After(s.until) {
			break
		}
		p := s.partitions[source.UID]
		p.args.part = part
		p.args.before = source.Before
		p.args.notAfter = source.NotAfter
		if part == search.PartFront {
			p.args.notAfter = s.token.newest
			p.args.cursor = source.Front
		}
		res, items, err := s.step(ctx, p)
		if err != nil {
			return err
		}
		m.Supply(items, res.done)
		if !res.done {
			p.args.matches = min(2*p.args.matches, s.room())
		}
	}
	s.token.Place = m.Place()
	for _, source := range s.sources {
		if source.Front != "" {
			s.fronts[source.UID] = source.Front
		}
	}
	s.token.merged = encodeFronts(s.fronts)
	s.token.inFronts = m.Done()
	return nil
}

// listFronts goes on after the merge, and reports whether the list has ended.
func (s *taskSearch) listFronts(ctx context.Context) (bool, error) {
	t := &s.token
	advanced := false
	for _, uid := range slices.Sorted(maps.Keys(s.partitions)) {
		p := s.partitions[uid]
		if uid < t.frontUID || !p.hasFresh {
			continue
		}
		if uid > t.frontUID {
			t.frontUID = uid
			t.frontCursor = s.fronts[uid]
		}
		p.args.part = search.PartFront
		p.args.notAfter = t.newest
		for done := false; !done; advanced = true {
			if advanced && time.Now().After(s.until) {
				return false, nil
			}
			p.args.cursor = t.frontCursor
			p.args.matches = s.room()
			res, items, err := s.step(ctx, p)
			for _, item := range items {
				err = cmp.Or(err, s.add(item))
			}
			t.frontCursor = res.cursor
			done = res.done
			if err != nil || (!done && s.room() <= 0) {
				return false, err
			}
		}
	}
	return true, nil
}

func (s *taskSearch) step(ctx context.Context, p *searchedPartition) (searchResult, []search.Item, error) {
	began := time.Now()
	res, items, err := s.q.callSearch(ctx, p.id, &p.args)
	s.unreadable.Add(0, s.full)
	s.resp.Scanned += res.scanned
	// A step among small envelopes ends early for lack of room, and its items are as much work as its rows.
	if res.effort+int64(len(items)) >= search.StepEffort/2 {
		pace.Sleep(ctx, min(s.q.searches.restAtShare(interactiveShare, began, time.Now()), time.Until(s.until)))
	}
	return res, items, err
}
