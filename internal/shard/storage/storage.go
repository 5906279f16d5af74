package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// Options of Open.
type Options struct {
	// Registry holds the functions. Required; nothing can be registered afterwards.
	Registry *Registry
	// BucketCount is the cluster's number of buckets, at least 1.
	BucketCount uint32
	// ReplicaSet is the name of this replica set, for errors and reports.
	ReplicaSet string
	// OpenEngine opens the engine that keeps the rows and applies commands through the
	// machine. Required.
	OpenEngine func(context.Context, engine.Machine) (engine.Engine, error)
	// Logger receives the storage's log messages. Default: they are discarded.
	Logger *slog.Logger
	// Link reaches other replica sets. Without one, buckets cannot be moved.
	Link Link
	// PauseTime is how long the writes of a bucket may wait for the end of its move. After that the
	// move is cancelled (default 1.5 s).
	PauseTime time.Duration
	// CopyRate limits how many bytes of rows are sent to other replica sets per second (default
	// 320 MiB). Copying slows down further by itself when writes here, or messages to the
	// destinations, become slow.
	CopyRate int64
	// MaxReceiving is how many buckets may be RECEIVING at the same time (default 4096).
	MaxReceiving int
	// SplitRows is roughly how many rows one command examines while bucket_count is being doubled
	// (default 1024, at most 65536). Other commands wait that much less if it is small.
	SplitRows int
	// CompareRate is how many bytes of rows per second each member reads to compare them
	// with those of the others (default 4 MiB); negative disables the comparison.
	// CompareEvery is how often all rows are compared (default 1 h), or less often if the
	// rate does not allow it. CompareAgain is how often the parts in which members differ
	// are compared again (default 15 s). Files are verified at the same rate and interval.
	CompareRate  int64
	CompareEvery time.Duration
	CompareAgain time.Duration
}

// Storage is one replica of a replica set: functions over buckets over an engine. All
// methods may be called from any goroutine.
type Storage struct {
	// The rates of the options, as SetRates has left them.
	copyRate    atomic.Int64
	compareRate atomic.Uint64

	opts   Options
	eng    engine.Engine
	writes map[string]writeFunc
	reads  map[string]ReadFunc
	table  *bucketTable
	views  sync.Pool
	tx     Tx // of the command being applied

	// fence says why no buckets are served, and is nil if they are; see fence.go.
	fence  atomic.Pointer[string]
	fences fences
	// lacking holds the functions that other members may lack; see peer_functions.go.
	lacking atomic.Pointer[map[string]*shard.Error]

	served   atomic.Uint64 // number of function calls and views
	captures captures
	metadata metadata
	refs     refs
	moving   moving
	recovery recoveryTasks
	splits   splits
	alerts   alerts
	looks    looks
	cuts     cuts
	expunges expunges
	// comparing is a semaphore: as master, this member runs one comparison at a time. compared is
	// when all rows were last compared, in Unix seconds.
	comparing chan struct{}
	// pass and outvoted are guarded by comparing; see compare_judge.go.
	pass      comparePass
	outvoted  map[string]string
	compared  atomic.Int64
	comparer  sync.WaitGroup
	history   history
	observers sync.WaitGroup // see observe.go and runRequestExpiry
	// stop ends the background work. stopped is closed when the recovery tasks have ended.
	stop    context.CancelFunc
	stopped chan struct{}

	// dataCalls keeps a dry run from overlapping with another call of a write function of users.
	dataCalls sync.Mutex
}

// setDefaults replaces zero values with defaults, and refuses invalid ones.
func (o *Options) setDefaults() error {
	bad := func(format string, args ...any) error {
		return &shard.Error{Code: shard.InvalidConfig, Reason: fmt.Sprintf(format, args...)}
	}
	if o.Registry == nil || o.OpenEngine == nil || o.BucketCount == 0 {
		return bad("a storage needs a registry, an engine and a bucket count")
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.PauseTime = cmp.Or(o.PauseTime, defaultPauseTime)
	o.CopyRate = cmp.Or(o.CopyRate, defaultCopyRate)
	o.MaxReceiving = cmp.Or(o.MaxReceiving, defaultMaxReceiving)
	o.CompareRate = cmp.Or(o.CompareRate, defaultCompareRate)
	o.CompareEvery = cmp.Or(o.CompareEvery, defaultCompareEvery)
	o.CompareAgain = cmp.Or(o.CompareAgain, defaultCompareAgain)
	o.SplitRows = cmp.Or(o.SplitRows, defaultStepRows)
	// A negative CompareRate is not an error: it disables the comparison. Names are limited because
	// every move writes them to the log, and a member stops at a command that it cannot decode.
	switch {
	case o.SplitRows < 0 || o.SplitRows > maxStepRows:
		return bad("a split step cannot scan %d rows; use 1 to %d", o.SplitRows, maxStepRows)
	case o.CopyRate < 0:
		return bad("the copy rate is %d bytes per second; it must be at least 1", o.CopyRate)
	case o.PauseTime < 0 || o.MaxReceiving < 0 || len(o.ReplicaSet) > maxNameLength:
		return bad("pause time %v and receiving limit %d must not be negative, and the name must be at most %d bytes", o.PauseTime, o.MaxReceiving, maxNameLength)
	case o.CompareEvery < 0 || o.CompareAgain < 0:
		return bad("the comparison interval %v and recheck delay %v must not be negative", o.CompareEvery, o.CompareAgain)
	}
	return nil
}

// Open opens the engine, and reads from it which buckets are here.
func Open(ctx context.Context, opts Options) (*Storage, error) {
	if err := opts.setDefaults(); err != nil {
		return nil, err
	}
	s := &Storage{opts: opts, table: newBucketTable(opts.BucketCount), stopped: make(chan struct{}), comparing: make(chan struct{}, 1), outvoted: map[string]string{}}
	s.recovery.init()
	s.splits.init()
	s.loadFunctions()
	s.views.New = func() any { return new(View) }
	// The engine replays its log while it opens, so everything that applies commands has to be
	// ready before.
	var err error
	if s.eng, err = opts.OpenEngine(ctx, machine{s}); err != nil {
		return nil, err
	}
	if err := s.openCount(); err != nil {
		// The replayed log may have contained looks. They hold snapshots, for which the engine's
		// Close waits.
		s.looks.close()
		return nil, errors.Join(err, s.eng.Close(ctx))
	}
	if s.needsFence() {
		s.fenceRecovered("asking the other replica sets")
	}
	s.SetRates(s.opts.CopyRate, s.opts.CompareRate)
	s.start()
	return s, nil
}

// loadFunctions takes over the functions of the registry.
func (s *Storage) loadFunctions() {
	s.writes, s.reads = s.opts.Registry.freeze()
	s.writes[fnEnvelope] = writeFunc{call: s.callEnvelope, known: s.knownEnvelope, user: true}
	s.writes[fnExpireRequests] = writeFunc{call: expireRequests}
}

// SetRates changes Options.CopyRate, which must be positive, and Options.CompareRate, where 0 or less disables the
// comparison. Moves in progress follow at once.
func (s *Storage) SetRates(copying, comparing int64) {
	s.copyRate.Store(copying)
	s.compareRate.Store(uint64(max(comparing, 0)))
}

// SetMinFreeBytes changes the free disk space below which NoRoom is true, if the engine watches a disk.
func (s *Storage) SetMinFreeBytes(n uint64) { s.eng.SetMinFreeBytes(n) }

// start begins the background work. Every member starts what only a master does, because mastership
// can change at any time; each task checks that this member is the master before it acts.
func (s *Storage) start() {
	var background context.Context
	background, s.stop = context.WithCancel(context.Background())
	// Splitting is local to the replica set, so it does not depend on a Link.
	go s.runSplitter(background)
	s.observers.Go(func() { s.runRequestExpiry(background) })
	s.expunges.wanted = make(chan struct{}, 1)
	s.observers.Go(func() { s.runExpunges(background) })
	if _, ok := s.opts.Link.(MemberLink); ok {
		s.comparer.Go(func() { s.runCompare(background) })
		s.comparer.Go(func() { s.runCompareAgain(background) })
		s.comparer.Go(func() { s.runScrub(background) })
	}
	s.observe(background)
	if s.opts.Link == nil {
		close(s.stopped) // without other replica sets there are no moves to recover
		return
	}
	go func() {
		defer close(s.stopped)
		s.runRecovery(background)
	}()
}

// Served returns the number of function calls and views on this member so far.
func (s *Storage) Served() uint64 { return s.served.Load() }

// Close cancels moves, and stops the storage and its engine; see engine.Engine.
func (s *Storage) Close(ctx context.Context) error {
	// SendBuckets aborts its moves when it is cancelled, and the engine still accepts the command.
	// Moves for which this comes too late are aborted by the next master.
	s.moving.cancelAll()
	s.stop()
	for _, stopped := range [...]<-chan struct{}{s.stopped, s.splits.stopped} {
		select {
		case <-stopped:
		case <-ctx.Done():
		}
	}
	s.observers.Wait()
	s.comparer.Wait() // its context has ended with s.stop
	// A look holds a snapshot of the rows, and the engine closes only after all
	// snapshots are released.
	s.looks.close()
	s.cuts.close()
	return s.eng.Close(ctx)
}

// Status returns the engine's condition.
func (s *Storage) Status() engine.Status { return s.eng.Status() }

// NoRoom reports whether the disks of the replica set are nearly full, so that only writes that
// free space should be made. The storage itself refuses nothing, because only the caller knows the
// purpose of a write. It is cheap.
func (s *Storage) NoRoom() bool { return s.eng.NoRoom() }

// Shortage is that of engine.Engine.
func (s *Storage) Shortage() uint64 { return s.eng.Shortage() }

// ReplicaSet returns the name of the storage's replica set.
func (s *Storage) ReplicaSet() string { return s.opts.ReplicaSet }

// BucketCount returns the bucket_count with which this member is configured. While it is being
// doubled, other nodes may be configured with the other value; see As.
func (s *Storage) BucketCount() uint32 { return s.opts.BucketCount }

// checkBucket checks that a bucket exists, in the old or the new view.
func (s *Storage) checkBucket(bucket shard.BucketID) error {
	limit := s.opts.BucketCount
	if st := s.splits.state.Load(); st != nil {
		limit = st.limit()
	}
	if bucket < 1 || uint32(bucket) > limit {
		return s.noBucket(bucket, limit)
	}
	return nil
}

func notFound(bucket shard.BucketID, fn, kind string) error {
	return &shard.Error{Code: shard.FunctionNotFound, Bucket: bucket, Reason: fmt.Sprintf("%q is not the name of a registered %s function", fn, kind)}
}

// WriteAsync runs a write function and calls done with its outcome. It does not wait,
// and done never runs inside it; see engine.Engine.Propose for order, done and args.
func (s *Storage) WriteAsync(bucket shard.BucketID, fn string, args []byte, done func([]byte, error)) {
	s.writeAsync(s.opts.BucketCount, bucket, fn, args, done)
}

// writeAsync is WriteAsync for a caller whose bucket_count is count.
func (s *Storage) writeAsync(count uint32, bucket shard.BucketID, fn string, args []byte, done func([]byte, error)) {
	_, view, err := s.aim(count, bucket)
	if err == nil {
		err = s.checkCall(bucket, fn, args)
	}
	if err != nil {
		// The caller may hold a lock that done takes, so done must not run on this goroutine.
		go done(nil, err)
		return
	}
	// The command carries the caller's view, because bucket_count may be doubled before the command
	// is applied. Only its place in the log decides what Bucket stands for.
	s.submit(engine.Command{Function: fn, Bucket: bucket, View: view, Args: args}, done)
}

// checkCall returns nil if a call can be logged. An unknown function must never get that far: every
// member that does not know it would stop there.
func (s *Storage) checkCall(bucket shard.BucketID, fn string, args []byte) error {
	if err := s.Fenced(); err != nil {
		return err
	}
	f, ok := s.writes[fn]
	if !ok {
		return notFound(bucket, fn, "write")
	}
	// Only the functions of users are tracked across members, so the calls of queues skip this check.
	if f.user {
		if err := s.checkPeers(bucket, fn, args); err != nil {
			return err
		}
	}
	if f.data {
		if err := s.checkGrowth(bucket, fn, f.call, args); err != nil {
			return err
		}
	}
	if f.known == nil {
		return nil
	}
	err := f.known(args)
	if err == nil || errors.Is(err, shard.FunctionNotFound) {
		return err
	}
	return s.refuse(bucket, shard.Error{Code: shard.InvalidArguments, Reason: fn, Err: err})
}

// outcome of a Write that waits.
type outcome struct {
	value []byte
	err   error
}

// Write runs a write function and waits for its outcome. When ctx ends first, the
// function may still take effect, and args must stay as they are.
func (s *Storage) Write(ctx context.Context, bucket shard.BucketID, fn string, args []byte) ([]byte, error) {
	return s.write(ctx, s.opts.BucketCount, bucket, fn, args)
}

func (s *Storage) write(ctx context.Context, count uint32, bucket shard.BucketID, fn string, args []byte) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return wait(ctx, func(done func([]byte, error)) { s.writeAsync(count, bucket, fn, args, done) })
}

func wait(ctx context.Context, start func(done func([]byte, error))) ([]byte, error) {
	// The buffer lets done return at once, even if the caller has given up: it runs on the
	// goroutine that applies commands.
	ch := make(chan outcome, 1)
	start(func(value []byte, err error) { ch <- outcome{value, err} })
	select {
	case o := <-ch:
		return o.value, o.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Read runs a read function on the master's rows. It sees every write that was completed before the
// call. NON_MASTER: this member is not the master.
func (s *Storage) Read(ctx context.Context, bucket shard.BucketID, fn string, args []byte) (result []byte, err error) {
	return s.read(ctx, s.opts.BucketCount, bucket, fn, args)
}

func (s *Storage) read(ctx context.Context, count uint32, bucket shard.BucketID, fn string, args []byte) (result []byte, err error) {
	// The barrier has to come before the view. A view opened first could miss a write that another
	// master had acknowledged before this call.
	if err := s.checkMaster(ctx, bucket); err != nil {
		return nil, err
	}
	return s.readAny(ctx, count, bucket, fn, args)
}

// LeaseBarrier bounds how stale a following ReadAny or ViewAny is; see engine.Engine.LeaseBarrier.
func (s *Storage) LeaseBarrier(ctx context.Context) error { return s.eng.LeaseBarrier(ctx) }

// ReadAny runs a read function on the present rows of this member. If it is not the master, they
// may be older than the master's, but never older than what this member has shown before.
func (s *Storage) ReadAny(ctx context.Context, bucket shard.BucketID, fn string, args []byte) (result []byte, err error) {
	return s.readAny(ctx, s.opts.BucketCount, bucket, fn, args)
}

func (s *Storage) readAny(ctx context.Context, count uint32, bucket shard.BucketID, fn string, args []byte) (result []byte, err error) {
	f, ok := s.reads[fn]
	if !ok {
		return nil, notFound(bucket, fn, "read")
	}
	err = s.viewAny(ctx, count, bucket, func(v *View) error {
		result, err = guarded(bucket, fn, f, v, args)
		return err
	})
	if err != nil {
		return nil, err
	}
	return result, nil
}

// checkMaster returns nil once it is certain that this member is the master and has applied every
// write that was completed before the call.
func (s *Storage) checkMaster(ctx context.Context, bucket shard.BucketID) error {
	err := s.eng.ReadBarrier(ctx)
	if e, ok := err.(*shard.Error); ok { // the engine knows neither the bucket nor the replica set
		c := *e
		c.Bucket, c.ReplicaSet = bucket, s.opts.ReplicaSet
		return &c
	}
	return err
}

// View calls fn with a view of a bucket's present rows on the master, which includes every write
// that was completed before the call. NON_MASTER: this member is not the master.
func (s *Storage) View(ctx context.Context, bucket shard.BucketID, fn func(*View) error) error {
	return s.view(ctx, s.opts.BucketCount, bucket, fn)
}

func (s *Storage) view(ctx context.Context, count uint32, bucket shard.BucketID, fn func(*View) error) error {
	if err := s.checkMaster(ctx, bucket); err != nil {
		return err
	}
	return s.viewAny(ctx, count, bucket, fn)
}

// ViewAny calls fn with a view of this member's present rows of a bucket, which includes every
// write whose done has run here.
func (s *Storage) ViewAny(ctx context.Context, bucket shard.BucketID, fn func(*View) error) error {
	return s.viewAny(ctx, s.opts.BucketCount, bucket, fn)
}

func (s *Storage) viewAny(ctx context.Context, count uint32, bucket shard.BucketID, fn func(*View) error) error {
	// Rows are not synced, so after a restart they can be older than what this member has already shown.
	if err := cmp.Or(s.Fenced(), s.eng.CaughtUp()); err != nil {
		return err
	}
	s.served.Add(1)
	// The state of the bucket is in memory and its rows are in the engine, so the two cannot be
	// read at the same instant. Without the second look below, a bucket could be ACTIVE when it is
	// checked, then leave and be deleted, and the view would show an empty bucket as if it were
	// real.
	//
	// Commands change the state in memory before their own rows become visible, and give it a new
	// number each time. If the state is still the same once the snapshot exists, it was valid for
	// the rows in the snapshot, even if the bucket has left and returned. Otherwise everything is
	// repeated.
	for {
		split, view, err := s.aim(count, bucket)
		if err != nil {
			return err
		}
		before := s.table.load(bucket)
		if err := before.state().CheckRead(bucket, s.table.destination(bucket)); err != nil {
			return err
		}
		// Once a bucket is marked as split, its rows are visible in their halves, so this has to be
		// read before the snapshot is taken. In the other order, the snapshot could be older than
		// the mark.
		whole, done := split == nil, false
		if split != nil {
			done = split.isDone(view, bucket)
			whole = split.whole(view, done)
		}
		moved := false
		err = s.eng.View(ctx, func(r engine.Reader) (err error) {
			// The snapshot exists now; see above for why the state must not have changed.
			if moved = s.table.load(bucket) != before || s.splits.state.Load() != split; moved {
				return nil
			}
			if !whole {
				if r, err = split.reader(r, view, bucket, done); err != nil {
					return err
				}
			}
			// A pooled view must not keep the snapshot's reader alive, so the
			// reader is removed first.
			v := s.views.Get().(*View)
			v.bucket = bucket
			v.readFrom(r)
			err = fn(v)
			v.readFrom(nil)
			s.views.Put(v)
			return err
		})
		if !moved {
			return err
		}
	}
}
