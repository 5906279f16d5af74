package fanout

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// fnSearch is the read function of the store that takes one step of SearchTasks.
const fnSearch = "matching.search"

// fnSearchFull is fnSearch with a search.FullQuery, and with an item for each task that is search.Unreadable. It needs
// feature.FullSearch and feature.UnreadablePayloads.
const fnSearchFull = "matching.search_full"

// searchStepBytes bounds the items of a step.
const searchStepBytes = 64 << 10

// searchArgs are the arguments of fnSearch.
type searchArgs struct {
	partition, filter, text string
	silent                  string // as in scanArgs
	readsPayloads           bool
	maxAttempts             int32
	now                     int64
	uid                     uint64
	part                    rows.Part
	before                  uint64 // as in search.Source
	notAfter                int64  // as in search.Source
	cursor                  string // in search.PartFront
	matches                 int32  // at most

	// full selects the form of fnSearchFull, which alone has failedWith.
	full       bool
	failedWith string
}

func (a *searchArgs) Fields() []any {
	fields := []any{&a.partition, &a.filter, &a.text, &a.silent, &a.readsPayloads, &a.maxAttempts, &a.now, &a.uid, (*uint8)(&a.part),
		&a.before, &a.notAfter, &a.cursor, &a.matches}
	if a.full {
		return append(fields, &a.failedWith)
	}
	return fields
}

// searchResult is the result of fnSearch.
type searchResult struct {
	done            bool
	scanned, effort int64
	cursor          string // in search.PartFront
	items           string // each with its length
}

func (r *searchResult) Fields() []any {
	return []any{&r.done, &r.scanned, &r.effort, &r.cursor, &r.items}
}

// countingItem is the form in which fnSearchFull returns an item.
type countingItem struct{ *search.Item }

func (it countingItem) Fields() []any { return append(it.Item.Fields(), &it.Unreadable, &it.Behind) }

func itemRecord(item *search.Item, counting bool) rows.Record {
	if counting {
		return countingItem{item}
	}
	return item
}

// callSearch takes a step.
func (q *Queues) callSearch(ctx context.Context, id routing.Partition, args *searchArgs) (res searchResult, items []search.Item, err error) {
	fn := fnSearch
	if args.full {
		fn = fnSearchFull
	}
	answer, err := q.router.Call(ctx, q.BucketOf(id), router.CallMR, fn, rows.Encode(args))
	if err == nil {
		err = rows.Decode(answer, &res)
	}
	for r := (rows.Reader{Rest: []byte(res.items)}); len(r.Rest) > 0 && err == nil; {
		var item search.Item
		err = rows.Decode(r.Bytes(int(r.U32())), itemRecord(&item, args.full))
		items = append(items, item)
	}
	return res, items, q.StoreError(err)
}

// searchStep is a call of fnSearch in the store.
type searchStep struct {
	searchArgs
	v         rows.View
	id        routing.Partition
	query     *search.Query
	fullQuery *search.FullQuery // nil in fnSearch
	clock     search.Clock
	addedFrom int64

	items  []byte
	last   search.Item // the last task that was looked at, unless it is among the items
	tooOld bool        // all further tasks were added before addedFrom
}

// searchRows is fnSearch, and searchFully is fnSearchFull.
func searchRows(v *storage.View, args []byte) ([]byte, error)  { return runSearchStep(v, args, false) }
func searchFully(v *storage.View, args []byte) ([]byte, error) { return runSearchStep(v, args, true) }

func runSearchStep(v *storage.View, encoded []byte, full bool) ([]byte, error) {
	s := searchStep{v: v, searchArgs: searchArgs{full: full}}
	var filter v1.TaskFilter
	if err := errors.Join(rows.Decode(encoded, &s.searchArgs), proto.Unmarshal([]byte(s.filter), &filter)); err != nil {
		return nil, err
	}
	var ok bool
	if s.id, ok = routing.ParseKey(s.partition); !ok {
		return nil, rows.Corrupt("partition of a search")
	}
	m, err := views.Meta(v, s.id)
	if err != nil || m == nil || m.UID != s.uid {
		return rows.Encode(&searchResult{done: true}), err
	}
	f := convert.FilterOf(&filter)
	f.SilentLeases = decodeSeqs(s.silent)
	s.addedFrom = f.AddedFrom
	s.query = search.NewQuery(f, s.text, s.readsPayloads, m)
	if full {
		s.fullQuery = search.NewFullQuery(s.query, s.failedWith)
	}
	if s.clock, err = ClockOf(v, m, s.now); err != nil {
		return nil, err
	}
	p, err := s.walk(m)
	done := p.Done || s.tooOld
	if !done && s.last.Seq != 0 {
		s.appendLast()
	}
	return rows.Encode(&searchResult{done, int64(p.Scanned), int64(p.Effort), string(p.Next), string(s.items)}), err
}

func (s *searchStep) walk(m *rows.Meta) (rows.Progress, error) {
	w := rows.Walk{Sources: s.query.Sources(), MaxTasks: math.MaxInt, MaxEffort: search.StepEffort, Reverse: true}
	if s.part == search.PartFront {
		w.Sources = rows.Sources{Fresh: true}
		w.SkipTail = true
		w.From = rows.Cursor(s.cursor)
		return w.Run(s.v, m, s.visit)
	}
	before, err := rows.SeqAfter(s.v, m, s.notAfter)
	if err != nil {
		return rows.Progress{}, err
	}
	return w.RunNewest(s.v, m, s.part, min(s.before, before), s.visit)
}

// clockSkew is how far a search goes on beyond added_after, because the times of adds go back when a clock does.
const clockSkew = int64(time.Minute)

func (s *searchStep) visit(e *rows.Entry) (bool, error) {
	if s.matches <= 0 || len(s.items) >= searchStepBytes {
		return false, nil
	}
	if err := e.ReadHead(); err != nil {
		return false, err
	}
	if s.part != search.PartFront && e.AddedAt < s.addedFrom-clockSkew {
		s.tooOld = true
		return false, nil
	}
	s.last = search.Item{Seq: e.Seq, AddedAt: e.AddedAt}
	if s.part == search.PartFront {
		s.last.Behind = string(e.Behind())
		if e.AddedAt > s.notAfter {
			return true, nil
		}
	}
	verdict, err := s.judge(e)
	if verdict == search.Unreadable && s.full {
		s.last.Unreadable = true
		s.appendLast()
	}
	if verdict != search.Match || err != nil {
		return true, err
	}
	task, err := s.describe(e)
	if err != nil {
		return false, err
	}
	encoded, err := proto.Marshal(task)
	s.last.Match = string(encoded)
	s.appendLast()
	s.matches--
	return true, err
}

func (s *searchStep) judge(e *rows.Entry) (search.Verdict, error) {
	if s.full {
		return s.fullQuery.Judge(e, s.clock)
	}
	return s.query.Judge(e, s.clock)
}

func (s *searchStep) appendLast() {
	item := rows.Encode(itemRecord(&s.last, s.full))
	s.items = append(binary.BigEndian.AppendUint32(s.items, uint32(len(item))), item...)
	s.last = search.Item{}
}

func (s *searchStep) describe(e *rows.Entry) (*v1.Task, error) {
	entry, err := e.Append(nil, false)
	if err != nil {
		return nil, err
	}
	found, err := rows.DecodeEntries(entry)
	if err != nil {
		return nil, err
	}
	f := &found[0]
	excerpt, err := s.query.Excerpt(e)
	if err = cmp.Or(err, f.ReadErrorType(s.v, s.uid), f.ReadSteps(s.v, s.uid, 1), f.ReadEnding(s.v, s.uid), f.ReadKeptError(s.v, s.uid)); err != nil {
		return nil, err
	}
	task := convert.TaskProto(f, s.id, s.maxAttempts, s.clock)
	task.Payload = nil
	task.PayloadFormat = nil
	task.JsonBytes = nil
	task.Headers = nil
	if task.State == v1.TaskState_TASK_STATE_MOVED {
		task.Death = nil // as in GetTask
	}
	if excerpt != "" {
		task.PayloadExcerpt = &excerpt
	}
	task.RunTime, err = s.runTime(f)
	if err != nil || !s.full {
		return task, err
	}
	task.TextMatch = matchProto(s.fullQuery.TextHit)
	task.ErrorMatch = matchProto(s.fullQuery.ErrorHit)
	if headers := s.fullQuery.HeaderExcerpt(e); headers != "" {
		task.HeaderExcerpt = &headers
	}
	task.TotalTime, err = s.totalTime(e)
	return task, err
}

func matchProto(hit search.Hit) *v1.SearchMatch {
	if hit.Place == "" {
		return nil
	}
	return &v1.SearchMatch{Place: hit.Place, Name: convert.ValidText(hit.Name), Excerpt: hit.Excerpt}
}

// totalTime returns the time from the first start to the end, the death or now, or nil if the task has not started.
func (s *searchStep) totalTime(e *rows.Entry) (*durationpb.Duration, error) {
	start, err := e.FirstStart(s.clock.Drift)
	if start == 0 || err != nil {
		return nil, err
	}
	end := s.clock.Now
	if e.Gone {
		end = e.Kept.CompletedAt
	} else if e.State == rows.StoredDead {
		end = e.DeadAt
	}
	return durationpb.New(time.Duration(max(end-start, 0))), nil
}

// runTime returns how long the last attempt has taken, or nil.
func (s *searchStep) runTime(f *rows.Found) (*durationpb.Duration, error) {
	var d int64
	switch {
	case f.Kept != nil && f.Kept.StartedAt != 0:
		d = f.Kept.CompletedAt - f.Kept.StartedAt
	case f.State == rows.StoredLeased:
		d = s.clock.Now - s.clock.Drift - f.StartedAt
	default:
		last, ok, err := rows.LastAttempt(s.v, s.uid, &f.StoredTask)
		if !ok {
			return nil, err
		}
		d = last.EndedAt - last.StartedAt
	}
	return durationpb.New(time.Duration(max(d, 0))), nil
}
