package fanout

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// listTime is the time after which ListTasks returns what it has, so that its caller can show progress or give up.
const listTime = 500 * time.Millisecond

// listEffort is the effort of one step of ListTasks, about a millisecond. A step occupies a processor until it ends, and
// on a small node an add may have to wait for that.
const listEffort = search.StepEffort / 5

// listPlace is a place between two tasks of a queue, and the direction in which to go from there. It is the content of
// a page token.
type listPlace struct {
	number int32
	sticky string
	cursor string // within the partition
	// back says that the token leads to the previous page.
	back bool
}

func (p *listPlace) Fields() []any { return []any{&p.number, &p.sticky, &p.cursor, &p.back} }

// compareTo orders a partition and a place as TaskPartitions does.
func compareTo(id routing.Partition, p listPlace) int {
	return cmp.Or(cmp.Compare(id.Sticky, p.sticky), cmp.Compare(id.Number, p.number))
}

// ListTasks lists the tasks that match a filter, partition by partition; see TaskService.
func (q *Queues) ListTasks(ctx context.Context, req *v1.ListTasksRequest) (*v1.ListTasksResponse, error) {
	row, err := q.GetRow(ctx, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	filter, err := proto.MarshalOptions{Deterministic: true}.Marshal(req.GetFilter())
	if err != nil {
		return nil, err
	}
	list := "tasks of " + req.GetNamespace() + " " + req.GetQueue() + " " + strconv.FormatBool(req.GetReverse()) + " " + string(filter)
	var start listPlace
	resumed := req.GetPageToken() != ""
	if b, err := readPageToken(req.GetPageToken(), list); err != nil || resumed && rows.Decode(b, &start) != nil {
		return nil, errPageToken
	}
	ids, err := q.TaskPartitions(ctx, row)
	if err != nil {
		return nil, err
	}
	reverse := req.GetReverse() != start.back
	// The token names a partition and not an index, because partitions come and go between two pages.
	ids = slices.DeleteFunc(ids, func(id routing.Partition) bool {
		c := compareTo(id, start)
		return resumed && c != 0 && c < 0 != reverse
	})
	if reverse {
		slices.Reverse(ids)
	}
	resp := &v1.ListTasksResponse{}
	end, err := q.fillPage(ctx, resp, req, ids, start, row)
	if err != nil {
		return nil, err
	}
	var onward, backward string
	if end != nil {
		onward = pageToken(list, rows.Encode(end))
	}
	if resumed {
		turned := start
		turned.back = !start.back
		backward = pageToken(list, rows.Encode(&turned))
	}
	resp.NextPageToken, resp.PreviousPageToken = onward, backward
	// A previous page is found from its end, but reads like any other.
	if start.back {
		slices.Reverse(resp.Tasks)
		resp.NextPageToken, resp.PreviousPageToken = backward, onward
	}
	return resp, nil
}

// listDeadline returns when a call stops searching.
func listDeadline(ctx context.Context) time.Time {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < 2*listTime {
		// A short page is of more use than an error.
		return time.Now().Add(time.Until(deadline) / 2)
	}
	return time.Now().Add(listTime)
}

// fillPage searches partitions in turn until the page is full or a limit of the call is reached. It returns where it has
// stopped, or nil if there is nothing more.
func (q *Queues) fillPage(ctx context.Context, resp *v1.ListTasksResponse, req *v1.ListTasksRequest, ids []routing.Partition, start listPlace, row *v1.StoredQueue) (*listPlace, error) {
	maxAttempts := cmp.Or(row.GetConfig().GetMaxAttempts(), partition.DefaultSettings().MaxAttempts)
	until := listDeadline(ctx)
	s := Scan{Filter: req.GetFilter(), FrozenAt: row.GetFrozenAt(), Reverse: req.GetReverse() != start.back, Payloads: req.GetIncludePayloads(),
		Tasks: int(req.GetPageSize()), Bytes: api.PageBytes, MaxScanned: int(cmp.Or(req.GetScanLimit(), api.MaxScanLimit)), MaxEffort: listEffort}
	// When the page is full, the search goes on a little, so that the last page usually has no token that leads to nothing.
	beyond := search.StepEffort
	unreadable := q.NewUnreadableCount(req.GetFilter().GetPayloadContains() != "")
	defer func() { resp.UnreadablePayloads = unreadable.Proto() }()
	for i, id := range ids {
		if s.From = nil; compareTo(id, start) == 0 {
			s.From = rows.Cursor(start.cursor)
		}
		for done := false; !done; {
			full := s.Tasks <= 0 || s.Bytes <= 0
			began := time.Now()
			page, err := q.ScanPartition(ctx, id, s)
			if err == nil {
				err = cmp.Or(q.readErrorTypes(ctx, id, page.Tasks), q.readEndings(ctx, id, page.Tasks), q.ReadSteps(ctx, id, page.Tasks))
			}
			if err != nil {
				return nil, err
			}
			for i := range page.Tasks {
				task := convert.TaskProto(&page.Tasks[i], id, maxAttempts, page.Clock)
				if task.State == v1.TaskState_TASK_STATE_MOVED {
					task.Death = nil // as in GetTask
				}
				if !s.Payloads {
					task.Payload, task.PayloadFormat, task.JsonBytes = nil, nil, nil // An empty payload is not valid in every format.
				}
				resp.Tasks = append(resp.Tasks, task)
			}
			resp.Scanned += int64(page.Scanned)
			unreadable.Add(page.Unreadable, page.Counted)
			s.From, s.Tasks, s.Bytes, s.MaxScanned = page.Next, s.Tasks-len(page.Tasks), s.Bytes-page.Bytes, s.MaxScanned-page.Scanned
			if full {
				beyond -= page.Effort
			}
			if done = page.Done; done && i == len(ids)-1 {
				return nil, nil
			}
			if page.Effort >= listEffort/2 {
				pace.Sleep(ctx, min(q.searches.rest(began, time.Now()), time.Until(until)))
			}
			if page.Full || beyond <= 0 || s.MaxScanned <= 0 || time.Now().After(until) {
				resp.StoppedEarly = s.Tasks > 0 && s.Bytes > 0
				return placeAfter(id, &page, s.Reverse, start.back), nil
			}
		}
	}
	return nil, nil
}

// readErrorTypes completes the tasks of a scan, which come without the types of their errors.
func (q *Queues) readErrorTypes(ctx context.Context, id routing.Partition, tasks []rows.Found) error {
	if !slices.ContainsFunc(tasks, func(f rows.Found) bool { return !f.Gone && f.Failed() }) {
		return nil
	}
	typed, err := views.Stored(ctx, q, id, func(v *storage.View, uid uint64) ([]rows.Found, error) { return rows.WithErrorTypes(v, uid, tasks) })
	copy(tasks, typed)
	return err
}

// readEndings completes the kept tasks of a scan, which come without their successors and errors.
func (q *Queues) readEndings(ctx context.Context, id routing.Partition, tasks []rows.Found) error {
	if !slices.ContainsFunc(tasks, func(f rows.Found) bool { return f.Kept != nil && f.Ended != rows.EndingNone }) {
		return nil
	}
	whole, err := views.Stored(ctx, q, id, func(v *storage.View, uid uint64) ([]rows.Found, error) {
		all := slices.Clone(tasks)
		for i := range all {
			if all[i].Kept == nil {
				continue
			}
			if err := cmp.Or(all[i].ReadEnding(v, uid), all[i].ReadKeptError(v, uid)); err != nil {
				return nil, err
			}
		}
		return all, nil
	})
	copy(tasks, whole)
	return err
}

// placeAfter returns where a step has ended. Its cursor is never empty, because an empty one is the start of a walk in
// either direction, and a token must mean the same place when the reader turns round.
func placeAfter(id routing.Partition, page *ScanPage, reverse, back bool) *listPlace {
	cursor := page.Next
	if page.Done || len(cursor) == 0 {
		if cursor = rows.FirstCursor; page.Done != reverse {
			cursor = rows.LastCursor
		}
	}
	return &listPlace{number: id.Number, sticky: id.Sticky, cursor: string(cursor), back: back}
}

// searchPacer makes the long searches of a node rest between their steps. Together they then use about a quarter of one
// processor, or half of one for SearchTasks, however many there are, and leave the rest to adds and polls.
type searchPacer struct {
	mu   sync.Mutex
	free time.Time // when all steps so far have been made up for
}

// searchShare is how many times its own duration a step has to account for, its rest included.
const searchShare = 4

// interactiveShare is searchShare for SearchTasks, for which a person usually waits.
const interactiveShare = 2

// longestStep is the most that one step is charged. One that took longer has waited, as for an election, and not worked.
const longestStep = 50 * time.Millisecond

// rest returns how long to wait after a step.
func (p *searchPacer) rest(began, now time.Time) time.Duration {
	return p.restAtShare(searchShare, began, now)
}

func (p *searchPacer) restAtShare(share time.Duration, began, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	took := min(now.Sub(began), longestStep)
	if start := now.Add(-took); p.free.Before(start) {
		p.free = start
	}
	// Calls that end do not wait for their turn, so without a bound the debt could grow for ever.
	wait := min(p.free.Sub(now)+share*took, listTime)
	p.free = now.Add(wait)
	return wait
}

// A page token says where a list continues. It begins with a checksum of what is listed, so that the token of another
// list is refused. It would be understood otherwise, and tasks would be left out of the list without a word.

var errPageToken = reason.New(codes.InvalidArgument, reason.InvalidPageToken, nil,
	"the page token is not from this list; copy it unchanged from the previous response to the same request")

func pageToken(list string, at []byte) string {
	return base64.RawURLEncoding.EncodeToString(append(binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE([]byte(list))), at...))
}

// readPageToken returns where the list continues, and nil for its beginning.
func readPageToken(token, list string) (at []byte, err error) {
	if token == "" {
		return nil, nil
	}
	b, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || len(b) < 4 || binary.BigEndian.Uint32(b) != crc32.ChecksumIEEE([]byte(list)) {
		return nil, errPageToken
	}
	return b[4:], nil
}
