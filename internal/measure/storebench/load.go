package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// mostCalls bounds the calls under way at a fixed rate: a store that is that far behind has lost.
const mostCalls = 20_000

var errTooMany = errors.New("too many calls were under way to begin another one")

// noise is a value that does not compress.
func noise(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(rand.Uint32())
	}
	return b
}

func rowKey(b shard.BucketID, row int) []byte {
	key := binary.BigEndian.AppendUint32(nil, uint32(b))
	return binary.BigEndian.AppendUint64(key, uint64(row))
}

func putArgs(b shard.BucketID, row int, value []byte) []byte {
	key := rowKey(b, row)
	return storage.KVPutArgs(shard.MPCRC32Bytes(key), key, value)
}

// put writes a row. After a lost connection it does so again, since it writes the same value.
func put(ctx context.Context, r *router.Router, b shard.BucketID, row int, value []byte) error {
	_, err := r.CallIdempotent(ctx, b, storage.KVPut, putArgs(b, row, value))
	return err
}

// get reads a row that must be there.
func get(ctx context.Context, r *router.Router, mode router.Mode, b shard.BucketID, row int) error {
	result, err := r.Call(ctx, b, mode, storage.KVGet, storage.KVGetArgs(rowKey(b, row)))
	if err != nil {
		return err
	}
	if _, ok, err := storage.KVGetResult(result); err != nil || !ok {
		return errors.Join(err, errors.New("a row is missing"))
	}
	return nil
}

// fill writes so many rows into each of the buckets from first to last.
func fill(ctx context.Context, r *router.Router, first, last shard.BucketID, rows, rowBytes int) error {
	for b := first; b <= last; {
		if _, err := r.Route(b); err == nil {
			b++
		} else if err := sleep(ctx, 5*time.Millisecond); err != nil {
			return err
		}
	}
	window := make(chan struct{}, 512)
	var failed atomic.Pointer[error]
	var group sync.WaitGroup
	for i := 0; i < rows && failed.Load() == nil; i++ {
		for b := first; b <= last; b++ {
			window <- struct{}{}
			group.Add(1)
			r.CallRWAsync(b, storage.KVPut, putArgs(b, i, noise(rowBytes)), func(_ []byte, err error) {
				if err != nil {
					failed.Store(&err)
				}
				<-window
				group.Done()
			})
		}
	}
	group.Wait()
	if err := failed.Load(); err != nil {
		return fmt.Errorf("filling the buckets: %w", *err)
	}
	return nil
}

// sample is one call that has ended. Its times count from the beginning of the load, and err is one
// more than the index of its error: without pointers, the garbage collector need not look at millions.
type sample struct {
	began, ended time.Duration
	err          int
}

// load makes calls until it is ended, and remembers what became of each.
type load struct {
	start  time.Time
	stop   chan struct{}
	group  sync.WaitGroup
	flying atomic.Int64

	mu    sync.Mutex
	calls []sample
	errs  []error
}

func newLoad() *load {
	return &load{start: time.Now(), stop: make(chan struct{}), calls: make([]sample, 0, 1<<18)}
}

// callers makes calls from so many callers, each one after the other.
func callers(n int, do func() error) *load {
	l := newLoad()
	for range n {
		l.group.Go(func() {
			for {
				select {
				case <-l.stop:
					return
				default:
				}
				began := time.Now()
				l.add(began, do())
			}
		})
	}
	return l
}

// steady begins calls at a fixed rate, whether or not earlier ones have ended. Their time counts from
// when they began, or with sinceDue from when they should have begun.
func steady(perSecond float64, sinceDue bool, do func() error) *load {
	l := newLoad()
	each := float64(time.Second) / perSecond
	l.group.Go(func() {
		t := time.NewTicker(max(time.Duration(each), time.Millisecond))
		defer t.Stop()
		for sent := 0; ; {
			select {
			case <-l.stop:
				return
			case <-t.C:
			}
			for due := int(float64(time.Since(l.start)) / each); sent < due; sent++ {
				at := l.start.Add(time.Duration(float64(sent) * each))
				if l.flying.Load() >= mostCalls {
					l.add(at, errTooMany)
					continue
				}
				l.flying.Add(1)
				l.group.Go(func() {
					if !sinceDue {
						at = time.Now()
					}
					err := do()
					l.flying.Add(-1)
					l.add(at, err)
				})
			}
		}
	})
	return l
}

func (l *load) add(began time.Time, err error) {
	s := sample{began: began.Sub(l.start), ended: time.Since(l.start)}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.errs = append(l.errs, err)
		s.err = len(l.errs)
	}
	l.calls = append(l.calls, s)
}

// end stops the load and waits for its calls.
func (l *load) end() {
	select {
	case <-l.stop:
	default:
		close(l.stop)
	}
	l.group.Wait()
}

// window is what became of the calls that ended between two moments.
type window struct {
	took   []time.Duration // of those that succeeded, sorted
	rate   float64         // of those, per second
	failed int
	err    error // the first failure
	// gap is the longest span without a call that ended well, and gapAt when it began.
	gap   time.Duration
	gapAt time.Time
}

func (l *load) between(from, to time.Time) (w window) {
	l.mu.Lock()
	calls, errs := l.calls, l.errs // to which is only appended
	l.mu.Unlock()
	first, last := from.Sub(l.start), to.Sub(l.start)
	ends := []time.Duration{first}
	for _, s := range calls {
		switch {
		case s.ended < first || s.ended > last:
		case s.err != 0:
			w.failed++
			w.err = cmp.Or(w.err, errs[s.err-1])
		default:
			ends = append(ends, s.ended)
			w.took = append(w.took, s.ended-s.began)
		}
	}
	slices.Sort(ends)
	for i := 1; i < len(ends); i++ {
		if gap := ends[i] - ends[i-1]; gap > w.gap {
			w.gap, w.gapAt = gap, l.start.Add(ends[i-1])
		}
	}
	slices.Sort(w.took)
	w.rate = float64(len(w.took)) / to.Sub(from).Seconds()
	return w
}

// quantile is the time that the share p of the calls did not exceed.
func (w window) quantile(p float64) time.Duration {
	if len(w.took) == 0 {
		return 0
	}
	return w.took[min(len(w.took)-1, int(p*float64(len(w.took))))]
}

// slowestDuring returns how long the slowest call took that was under way at some time between two moments.
func (l *load) slowestDuring(from, to time.Time) (slowest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	first, last := from.Sub(l.start), to.Sub(l.start)
	for _, s := range l.calls {
		if s.ended >= first && s.began <= last {
			slowest = max(slowest, s.ended-s.began)
		}
	}
	return slowest
}

// firstAfter returns when the first call ended well that began after a moment.
func (l *load) firstAfter(at time.Time) (time.Time, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	from, first := at.Sub(l.start), time.Duration(0)
	for _, s := range l.calls {
		if s.err == 0 && s.began > from && (first == 0 || s.ended < first) {
			first = s.ended
		}
	}
	return l.start.Add(first), first != 0
}
