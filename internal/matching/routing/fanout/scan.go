package fanout

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// fnScan is the read function of the store that takes one step of a search.
const fnScan = "matching.scan"

// fnScanText is fnScan for a filter that is not search.Filter.Verbatim.
const fnScanText = "matching.scan_text"

// fnScanCounting is fnScanText that also counts unreadable payloads. It needs feature.UnreadablePayloads.
const fnScanCounting = "matching.scan_counting"

// Scan asks for one step of a search in a partition.
type Scan struct {
	// Filter must have been checked by the frontend. Nil matches all tasks that have not ended.
	Filter *v1.TaskFilter
	// FrozenAt is that of the queue's row.
	FrozenAt int64
	// BeforeSeq leaves out tasks that were added after an earlier step, if it is the NextSeq of that step's page.
	BeforeSeq uint64
	From      rows.Cursor
	Reverse   bool
	// The page ends before a match for which it has no room: it has Tasks tasks, or at least Bytes bytes. So a step
	// with no room at all finds out whether there is another match.
	Tasks, Bytes int
	// MaxScanned is how many tasks the step may look at. With 0, only search.StepEffort limits it.
	MaxScanned int
	// MaxEffort is as in search.Step.
	MaxEffort int
	Payloads  bool
}

// ScanPage is the result of a Scan.
type ScanPage struct {
	Tasks []rows.Found
	rows.Progress
	// Full says that the step has ended before a match.
	Full bool
	// Bytes is the size of the tasks, as Scan.Bytes counts it.
	Bytes int
	// NextSeq is the sequence number of the next task to be added, or 0 if the partition has no rows.
	NextSeq uint64
	// Clock is the moment at which the states of the tasks were judged.
	Clock search.Clock
	// Unreadable is the number of tasks before Next that are search.Unreadable, and UnreadableFailed how many of those have
	// failed. Both are known only if Counted is set.
	Unreadable, UnreadableFailed int64
	Counted                      bool
}

// ScanPartition takes one step of a search, which lasts a few milliseconds. It sees everything that was acknowledged
// before. The step runs on the master of the partition's rows; the owner takes no part, and the partition is not loaded.
// Unless the page is Done, the caller goes on from its Next, even if it has no tasks.
func (q *Queues) ScanPartition(ctx context.Context, id routing.Partition, s Scan) (ScanPage, error) {
	if q.router == nil {
		return ScanPage{}, errNoStore
	}
	filter, err := proto.Marshal(s.Filter)
	if err != nil {
		return ScanPage{}, err
	}
	args := scanArgs{partition: id.Key(), filter: string(filter), from: string(s.From), now: cmp.Or(s.FrozenAt, q.now()), beforeSeq: s.BeforeSeq,
		tasks: int64(s.Tasks), bytes: int64(s.Bytes), maxScanned: int64(s.MaxScanned), maxEffort: int64(s.MaxEffort), reverse: s.Reverse, payloads: s.Payloads}
	if s.Filter.GetSilent() {
		if args.silent, err = q.silentLeases(ctx, id); err != nil {
			return ScanPage{}, err
		}
	}
	answer, fn, err := q.callFirstKnown(ctx, id, q.scanFunctions(s.Filter), rows.Encode(&args))
	if err != nil {
		return ScanPage{}, q.StoreError(err)
	}
	r := rows.Reader{Rest: answer}
	res := scanResult{counting: fn == fnScanCounting}
	if err := rows.Decode(r.Bytes(int(r.U32())), &res); err != nil {
		return ScanPage{}, q.StoreError(err)
	}
	page := ScanPage{Full: res.full, Bytes: len(r.Rest), NextSeq: res.nextSeq, Clock: search.Clock{Now: args.now, Drift: res.drift},
		Progress: rows.Progress{Next: rows.Cursor(res.next), Done: res.done, Scanned: int(res.scanned), Effort: int(res.effort)}}
	page.Unreadable = res.unreadable
	page.UnreadableFailed = res.unreadableFailed
	page.Counted = res.counting
	page.Tasks, err = rows.DecodeEntries(r.Rest)
	return page, q.StoreError(err)
}

// scanFunctions returns the functions that can serve a filter, the best first.
func (q *Queues) scanFunctions(f *v1.TaskFilter) []string {
	switch {
	case f.GetPayloadContains() != "" && q.countsUnreadable():
		return []string{fnScanCounting, fnScanText, fnScan}
	case f.GetPayloadContains() != "" || f.GetErrorContains() != "":
		return []string{fnScanText, fnScan}
	}
	return []string{fnScan}
}

// silentLeases asks the owner of a partition for scanArgs.silent. Like an explanation, it does not load the partition.
func (q *Queues) silentLeases(ctx context.Context, id routing.Partition) (string, error) {
	var d *v1.DescribePartitionResponse
	err := q.callRemaining(ctx, id, func(peer v1.MatchingServiceServer) (err error) {
		d, err = peer.DescribePartition(ctx, &v1.DescribePartitionRequest{
			Namespace: id.Namespace, Queue: id.Queue, Partition: id.Number, StickyWorker: id.Sticky, OnlyIfLoaded: true, WithSilentLeases: true,
		})
		return err
	})
	var seqs []byte
	for _, seq := range d.GetSilentLeases() {
		seqs = binary.BigEndian.AppendUint64(seqs, seq)
	}
	return string(seqs), err
}

func decodeSeqs(encoded string) (seqs []uint64) {
	for b := []byte(encoded); len(b) >= 8; b = b[8:] {
		seqs = append(seqs, binary.BigEndian.Uint64(b))
	}
	return seqs
}

// scanArgs are the arguments of fnScan.
type scanArgs struct {
	partition, filter, from                  string
	now, tasks, bytes, maxScanned, maxEffort int64
	beforeSeq                                uint64
	reverse, payloads                        bool
	silent                                   string // search.Filter.SilentLeases, 8 bytes each
}

func (a *scanArgs) Fields() []any {
	return []any{&a.partition, &a.filter, &a.from, &a.now, &a.tasks, &a.bytes, &a.maxScanned, &a.maxEffort, &a.beforeSeq, &a.reverse, &a.payloads, &a.silent}
}

// scanResult is the first part of the result of fnScan: length 4 | scanResult | tasks.
type scanResult struct {
	next                   string
	done, full             bool
	scanned, effort, drift int64
	nextSeq                uint64

	// counting selects the form of fnScanCounting, which alone has the other two.
	counting                     bool
	unreadable, unreadableFailed int64
}

func (r *scanResult) Fields() []any {
	fields := []any{&r.next, &r.done, &r.full, &r.scanned, &r.effort, &r.drift, &r.nextSeq}
	if r.counting {
		return append(fields, &r.unreadable, &r.unreadableFailed)
	}
	return fields
}

func (r *scanResult) countUnreadable(e *rows.Entry) {
	r.unreadable++
	if e.Failed() {
		r.unreadableFailed++
	}
}

func (r *scanResult) with(tasks []byte) []byte {
	head := rows.Encode(r)
	b := binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(head)+len(tasks)), uint32(len(head)))
	return append(append(b, head...), tasks...)
}

// scanRows is fnScan, scanText is fnScanText, and scanCounting is fnScanCounting.
func scanRows(v *storage.View, args []byte) ([]byte, error) { return scanStep(v, args, fnScan) }
func scanText(v *storage.View, args []byte) ([]byte, error) { return scanStep(v, args, fnScanText) }
func scanCounting(v *storage.View, args []byte) ([]byte, error) {
	return scanStep(v, args, fnScanCounting)
}

func scanStep(v *storage.View, encoded []byte, fn string) ([]byte, error) {
	counting := fn == fnScanCounting
	var args scanArgs
	var filter v1.TaskFilter
	if err := errors.Join(rows.Decode(encoded, &args), proto.Unmarshal([]byte(args.filter), &filter)); err != nil {
		return nil, err
	}
	// A condition that this program ignored would select too many tasks, which the caller may go on to remove.
	if len(filter.ProtoReflect().GetUnknown()) > 0 {
		return nil, errors.New("the filter has a condition that a storage node does not know; upgrade all nodes")
	}
	id, ok := routing.ParseKey(args.partition)
	if !ok {
		return nil, rows.Corrupt("partition of a search")
	}
	m, err := views.Meta(v, id)
	if err != nil || m == nil {
		return (&scanResult{done: true, counting: counting}).with(nil), err
	}
	step := search.Step{Filter: convert.FilterOf(&filter), From: rows.Cursor(args.from), Reverse: args.reverse, MaxTasks: int(args.maxScanned), MaxEffort: int(args.maxEffort)}
	step.Filter.BeforeSeq = args.beforeSeq
	step.Filter.Verbatim = fn == fnScan
	step.Filter.SilentLeases = decodeSeqs(args.silent)
	if step.Clock, err = ClockOf(v, m, args.now); err != nil {
		return nil, err
	}
	res := scanResult{drift: step.Clock.Drift, nextSeq: m.NextSeq, counting: counting}
	step.Unreadable = res.countUnreadable
	var tasks []byte
	p, err := step.Run(v, m, func(e *rows.Entry) (_ bool, err error) {
		if res.full = args.tasks <= 0 || int64(len(tasks)) >= args.bytes; !res.full {
			args.tasks--
			tasks, err = e.Append(tasks, args.payloads)
		}
		return !res.full, err
	})
	res.next, res.done, res.scanned, res.effort = string(p.Next), p.Done, int64(p.Scanned), int64(p.Effort)
	return res.with(tasks), err
}

// ClockOf returns the clock of a partition at the time now, in unix nanoseconds, without asking its owner.
func ClockOf(v rows.View, m *rows.Meta, now int64) (search.Clock, error) {
	own, err := rows.TimeAt(v, m.UID, now)
	return search.Clock{Now: now, Drift: partition.Drift(now, own)}, err
}

// TaskPartitions returns all partitions in which a queue can have tasks or remember them: the numbered ones in their order,
// those that it has given up included, and then its sticky queues by name.
func (q *Queues) TaskPartitions(ctx context.Context, row *v1.StoredQueue) ([]routing.Partition, error) {
	root := routing.Root(row.GetNamespace(), row.GetName())
	var ids []routing.Partition
	for n := range max(queuerow.CountsOf(row).GetRead(), row.GetLeftPartitions()) {
		ids = append(ids, root.Sibling(n))
	}
	sticky, err := q.StickyQueues(ctx, root, math.MaxInt64)
	return append(ids, sticky...), err
}
