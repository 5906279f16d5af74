package trend

import (
	"cmp"
	"context"
	"iter"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Home is a partition that no queue has. Its owner counts the tasks of all queues and keeps their history, so that
// exactly one node of a cluster does, and another one when that is gone.
var Home = routing.Root("_all", "_all")

// Options configure a Recorder. All but Owner are required.
type Options struct {
	// Owner finds the owner of a partition; see fanout.Peers. It is nil if there are no other nodes.
	Owner func(routing.Partition) (service v1.MatchingServiceServer, local bool, err error)
	// OwnsHome reports whether this node owns Home, which makes it the history owner. It must be fast.
	OwnsHome func() bool
	// Ask makes the partitions of this node call Add soon.
	Ask func()
	// Load has partitions loaded by their owners, or kept in memory.
	Load func(context.Context, []routing.Partition)
	// Clock is the wall clock; nil for the machine's.
	Clock *clustertime.Clock
	// Queues is how many queues have a history; with 0, nothing is recorded.
	Queues int
	// MetricQueues is how many of them have a metric of their own. The others are summed up under the name Other.
	MetricQueues int
	Other        string
	Logger       *slog.Logger
}

// Recorder is one node's part in keeping the history, and a prometheus.Collector. All methods may be called from any
// goroutine.
type Recorder struct {
	o Options

	// ownMu is separate from mu, so that partitions never wait for the book.
	ownMu sync.Mutex
	own   activities // of this node's partitions, since the last report

	mu      sync.Mutex
	book    book
	reports activities // of all nodes, since the last tick
	// counted is when the last count of all tasks arrived, and judged when the book's verdicts were made.
	counted, judged time.Time
	// judgedTicks counts the ticks in a row that were judged here, and dead has the queues with dead tasks at the last count.
	judgedTicks int
	dead        []Name
	// edition changes when the book gains minutes other than the newest. The other nodes then copy all of it.
	edition uint64

	// These belong to Run. inherited is true if this history owner has fetched what the other nodes knew. copied is the
	// minute of the last complete copy, and copiedEdition its edition.
	inherited     bool
	copied        minute
	copiedEdition uint64
	warned        minute
}

// New returns a recorder, for Run.
func New(o Options) *Recorder {
	return &Recorder{o: o, own: activities{}, reports: activities{}, book: book{limit: o.Queues, rings: map[Name]*ring{}}, edition: rand.Uint64()}
}

const (
	// The steps of a tick, from its beginning; see the package comment.
	sendAfter  = time.Second
	enterAfter = 4 * time.Second
	copyAfter  = 6 * time.Second
	// callTime bounds a step that calls other nodes.
	callTime = 2500 * time.Millisecond
	// countLife is how long a count of all tasks stands in for the next one. After that, nothing is recorded.
	countLife = 5 * time.Minute
	// pageQueues is about how many queues one message has.
	pageQueues = 1000
	// heirSearch is how many partitions next to Home are looked up to find other nodes, and heirs how many of these are
	// asked.
	heirSearch, heirs = 16, 3
)

// Run records until ctx ends.
func (r *Recorder) Run(ctx context.Context) {
	if r.o.Queues == 0 {
		return
	}
	for {
		// All nodes follow the wall clock, so that their reports cover the same seconds.
		end := r.o.Clock.Now().Truncate(tick).Add(tick)
		// After a pause of the process, the steps keep their distance, or the tick would be entered before its reports arrive.
		start := end
		for _, step := range [...]struct {
			after time.Duration
			do    func(context.Context, time.Time)
		}{{0, r.ask}, {sendAfter, r.send}, {enterAfter, r.enter}, {copyAfter, r.follow}, {copyAfter, r.keepUnhandled}} {
			due := start.Add(step.after)
			wait := min(due.Sub(r.o.Clock.Now()), tick)
			if wait > 0 && !pace.Sleep(ctx, wait) || ctx.Err() != nil {
				return
			}
			if late := r.o.Clock.Now().Sub(due); wait > 0 && late > 0 {
				start = start.Add(late)
			}
			step.do(ctx, end)
		}
	}
}

func (r *Recorder) ask(context.Context, time.Time) { r.o.Ask() }

// Add takes the activity of a partition of this node since its last call. leaving says that it is being unloaded.
func (r *Recorder) Add(a *v1.QueueActivity, leaving bool) {
	if r.o.Queues == 0 {
		return
	}
	r.ownMu.Lock()
	defer r.ownMu.Unlock()
	// Far more queues can pass through memory in a tick than can have a history.
	if !leaving || len(r.own) < r.o.Queues || r.own[Name{a.GetNamespace(), a.GetQueue()}] != nil {
		r.own.add(a)
	}
}

// send reports the activity of this node's partitions to the history owner.
func (r *Recorder) send(ctx context.Context, _ time.Time) {
	r.ownMu.Lock()
	own := r.own
	r.own = activities{}
	r.ownMu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	for page := range slices.Chunk(slices.Collect(maps.Values(own)), pageQueues) {
		if err := r.report(ctx, &v1.ReportActivityRequest{Queues: page}); err != nil {
			r.o.Logger.Debug("cannot report the activity of queues", "err", err)
			return
		}
	}
}

func (r *Recorder) report(ctx context.Context, req *v1.ReportActivityRequest) error {
	if _, err := r.ReportActivity(ctx, req); err != errNotOwner {
		return err
	}
	owner, _, err := r.o.Owner(Home)
	if err == nil {
		_, err = owner.ReportActivity(ctx, req)
	}
	return err
}

var errNotOwner = reason.New(codes.Unavailable, reason.PartitionMoved, nil, "another node keeps the history of queues; retry")

func (r *Recorder) ReportActivity(_ context.Context, req *v1.ReportActivityRequest) (*v1.ReportActivityResponse, error) {
	if !r.o.OwnsHome() {
		return nil, errNotOwner
	}
	if r.o.Queues > 0 {
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, a := range req.GetQueues() {
			r.reports.add(a)
		}
	}
	return &v1.ReportActivityResponse{}, nil
}

// Counted takes a count of the tasks of all queues that began at some time. all has every queue that exists, and of finds one.
func (r *Recorder) Counted(began time.Time, of func(Name) (Count, bool), all iter.Seq2[Name, Count]) {
	if r.o.Queues == 0 {
		return
	}
	// There may be a million queues, and only those that have a ring or could get one matter.
	r.mu.Lock()
	names := slices.Collect(maps.Keys(r.book.rings))
	r.mu.Unlock()
	counts := make(map[Name]Count, len(names))
	for _, name := range names {
		if c, ok := of(name); ok {
			counts[name] = c
		}
	}
	working := 0
	var dead []Name
	for name, c := range all {
		// In both cases, one too many tells that the rest is missing.
		if c.hasDead() && len(dead) <= listedQueues {
			dead = append(dead, name)
		}
		if c.hasWork() && working <= r.o.Queues {
			counts[name] = c
			working++
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.book.setCounts(began, maps.All(counts))
	r.counted = time.Now()
	r.dead = dead
}

// enter writes the tick that ended at a time into the book, on the history owner.
func (r *Recorder) enter(ctx context.Context, end time.Time) {
	owner := r.o.OwnsHome()
	// This comes first, so that the tick is added to what the previous owner has of its minute.
	r.inherited = owner && (r.inherited || r.o.Owner == nil || r.inherit(ctx))

	r.mu.Lock()
	defer r.mu.Unlock()
	reports := r.reports
	r.reports = activities{}
	now := minuteOf(end)
	switch {
	case !owner:
		r.counted, r.judged = time.Time{}, time.Time{}
		r.book.forget(now - Minutes)
	case time.Since(r.counted) > countLife:
		// A gap is better than numbers that may no longer be true.
		r.judged = time.Time{}
	default:
		if r.judged.IsZero() {
			r.judgedTicks = 0
		}
		r.judgedTicks++
		r.book.enter(end, reports)
		r.judged = end
		if r.book.refused >= now-1 && r.warned <= now-Minutes {
			r.warned = now
			r.o.Logger.Warn("more queues are in use than have a history; raise matching.history_queues", "limit", r.o.Queues)
		}
	}
}

// keepUnhandled keeps queues with unhandled kinds in memory, by way of their roots. If all workers are busy, no poll does, and
// a partition that is unloaded stops reporting its tasks.
func (r *Recorder) keepUnhandled(ctx context.Context, end time.Time) {
	var roots []routing.Partition
	r.mu.Lock()
	for name := range r.book.unhandled {
		if r.judged.Equal(end) && len(roots) < pageQueues {
			roots = append(roots, routing.Root(name.Namespace, name.Queue))
		}
	}
	r.mu.Unlock()
	if len(roots) > 0 {
		ctx, cancel := context.WithTimeout(ctx, callTime)
		defer cancel()
		r.o.Load(ctx, roots)
	}
}

// inherit fetches the history from other nodes, and reports whether one has answered. A node that has just joined the
// cluster can be the history owner before it has ever made a copy.
func (r *Recorder) inherit(ctx context.Context) (ok bool) {
	var asked []v1.MatchingServiceServer
	for n := int32(1); n <= heirSearch && len(asked) < heirs; n++ {
		node, local, err := r.o.Owner(Home.Sibling(n))
		if err != nil || local || slices.Contains(asked, node) {
			continue
		}
		asked = append(asked, node)
		if _, err := r.copyFrom(ctx, node, Minutes); err == nil {
			ok = true
		}
	}
	if ok {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.edition++
	}
	return ok
}

// follow copies from the history owner what is new.
func (r *Recorder) follow(ctx context.Context, end time.Time) {
	if r.o.OwnsHome() {
		return
	}
	owner, _, err := r.o.Owner(Home)
	if err != nil {
		return
	}
	// The last tick of a minute is entered in the next one.
	now := minuteOf(end)
	minutes := int(min(max(now-r.copied, 0)+2, Minutes))
	edition, err := r.copyFrom(ctx, owner, minutes)
	if err == nil && edition != r.copiedEdition && minutes < Minutes {
		edition, err = r.copyFrom(ctx, owner, Minutes)
	}
	if err == nil {
		r.copied, r.copiedEdition = now, edition
	}
}

// copyFrom merges the last minutes of all queues from another node into the book, and returns the edition that it had.
func (r *Recorder) copyFrom(ctx context.Context, node v1.MatchingServiceServer, minutes int) (edition uint64, err error) {
	for page, pages := int32(0), int32(0); page == 0 || page < pages; page++ {
		call, cancel := context.WithTimeout(ctx, callTime)
		resp, err := node.ReadTrends(call, &v1.ReadTrendsRequest{Minutes: int32(minutes), All: true, Page: page, Pages: pages})
		cancel()
		if err != nil {
			r.o.Logger.Debug("cannot copy the history of queues", "err", err)
			return 0, err
		}
		if page == 0 {
			edition, pages = resp.GetEdition(), resp.GetPages()
		}
		r.mu.Lock()
		r.book.merge(resp, minuteOf(r.o.Clock.Now()))
		r.mu.Unlock()
	}
	return edition, nil
}

// ReadTrends returns the history that this node has, whether or not it is the owner.
func (r *Recorder) ReadTrends(_ context.Context, req *v1.ReadTrendsRequest) (*v1.ReadTrendsResponse, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := &r.book
	resp := b.header(minuteOf(r.o.Clock.Now()), int(min(max(req.GetMinutes(), 1), Minutes)))
	for _, queue := range req.GetQueues() {
		name := Name{req.GetNamespace(), queue}
		b.encode(resp, name, b.rings[name])
	}
	if req.GetAll() {
		// Pages by hash need no order, and stay the same while queues come and go.
		resp.Edition, resp.Pages = r.edition, cmp.Or(max(req.GetPages(), 0), int32(len(b.rings)/pageQueues+1))
		for name, ring := range b.rings {
			hash := xxhash.Sum64String(name.Namespace) + xxhash.Sum64String(name.Queue)
			if ring.active >= minute(resp.FirstMinute) && hash%uint64(resp.Pages) == uint64(req.GetPage()) {
				b.encode(resp, name, ring)
			}
		}
	}
	return resp, nil
}

func (r *Recorder) RankQueues(_ context.Context, req *v1.RankQueuesRequest) (*v1.RankQueuesResponse, error) {
	if !r.o.OwnsHome() {
		return nil, errNotOwner
	}
	r.mu.Lock()
	all := r.book.ranking(req.GetNamespace(), cmp.Or(req.GetLateAfter().AsDuration(), lag.DefaultLateAfter))
	r.mu.Unlock()
	resp, skip := &v1.RankQueuesResponse{}, req.GetSkip()
	for _, queue := range all {
		switch {
		case !strings.HasPrefix(queue, req.GetPrefix()) || !strings.Contains(queue, req.GetContains()):
		case skip > 0:
			skip--
		case len(resp.Queues) == pageQueues:
			resp.More = true
			return resp, nil
		default:
			resp.Queues = append(resp.Queues, queue)
		}
	}
	return resp, nil
}
