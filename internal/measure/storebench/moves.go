package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/shard/storage/storagerpc"
	"github.com/switchyard-dev/switchyard/internal/test/localsets"
)

// bucket is the one that moves. The others have rows too when calls beside the move are
// measured: one stays on the source, the other on the destination.
const (
	bucket   = shard.BucketID(7)
	atSource = shard.BucketID(3)
	atTarget = shard.BucketID(12)
)

// moves measures what moves of a bucket cost those who use it meanwhile, and what happens when
// members die in the middle of one.
type moves struct {
	mib, members    string
	trouble, beside bool
	rate            int
	rowBytes        int
	runs            int
	warm            bool
	usual           time.Duration
	calm            float64
	copyRate        int64
	trace, profile  string
	// anyReplica lets replicas answer reads when the master does not.
	anyReplica bool
}

func (o *moves) flags(f *flag.FlagSet) {
	f.StringVar(&o.mib, "mib", "1,100,1024", "sizes of the bucket")
	f.StringVar(&o.members, "members", "1,3", "members of each of the two replica sets")
	f.BoolVar(&o.trouble, "trouble", false, "kill members in the middle of moves instead; -mib has one size then")
	f.BoolVar(&o.beside, "beside", false, "measure calls to other buckets of the two replica sets during moves instead")
	f.StringVar(&o.trace, "trace", "", "write an execution trace of the last move to this file")
	f.StringVar(&o.profile, "cpuprofile", "", "write a CPU profile of the last move to this file")
	f.IntVar(&o.rate, "rate", 500, "writes, and reads, per second to the bucket")
	f.IntVar(&o.rowBytes, "row", 1024, "bytes of a row's value")
	f.Int64Var(&o.copyRate, "copy", 0, "MiB/s that are copied at most (default: that of a storage)")
	f.IntVar(&o.runs, "runs", 5, "moves of each size")
	f.DurationVar(&o.usual, "usual", 10*time.Second, "how long calls are timed before the first move, for their usual p99.9")
	f.BoolVar(&o.warm, "warm", true, "move the bucket there and back first: on new nodes the files of the log still grow")
	f.Float64Var(&o.calm, "calm", 100, "moves during which other processes use more processors than this do not count; up to four times as many are made")
}

func (o *moves) run(ctx context.Context, in setup) error {
	sizes, err := numbers(o.mib)
	if err != nil {
		return err
	}
	members, err := numbers(o.members)
	if err != nil {
		return err
	}
	if o.rate < 1 || o.rowBytes < 1 || o.runs < 1 {
		return fmt.Errorf("the rate, the bytes of a row and the number of runs must be at least 1")
	}
	// Members are processes of their own elsewhere, each with the whole machine's processors.
	runtime.GOMAXPROCS(runtime.NumCPU() * 2 * slices.Max(members))
	measure, head := o.sizes, sizesHead
	switch {
	case o.trouble:
		measure, head, sizes, o.anyReplica = o.troubles, troubleHead, sizes[:1], true
	case o.beside:
		measure, head = o.besides, besideHead
	}
	fmt.Print(head)
	for _, n := range members {
		for _, size := range sizes {
			if err := measure(ctx, in, n, size); err != nil {
				return err
			}
		}
	}
	return nil
}

func numbers(list string) (out []int, err error) {
	for s := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(strings.TrimSpace(s))
		if err != nil || n < 1 {
			return nil, fmt.Errorf("%q is not a list of numbers", list)
		}
		out = append(out, n)
	}
	return out, nil
}

// bench is one cluster with a filled bucket under load.
type bench struct {
	*local
	*moves
	rows          int
	writes, reads *load
	refused       *refusals
}

// open makes a cluster, fills the bucket and starts the load.
func (o *moves) open(ctx context.Context, in setup, members, mib int) (_ *bench, err error) {
	b := &bench{moves: o, rows: max(1, (mib<<20)/o.rowBytes), refused: &refusals{calls: map[string]int{}}}
	b.local, err = in.startLocal(ctx, localsets.Options{
		Members: members, Storage: func(s *storage.Options) { s.CopyRate = o.copyRate << 20 },
		Serve: func(s *storage.Storage) storagerpc.Storage { return counting{s, b.refused} },
	})
	if err != nil {
		return nil, err
	}
	began := time.Now()
	if err = fill(ctx, b.router, bucket, bucket, b.rows, o.rowBytes); err == nil {
		fmt.Fprintf(os.Stderr, "  members %d, %d MiB: filled in %v\n", members, mib, time.Since(began).Round(time.Second))
		b.writes, b.reads = b.use(bucket, b.rows)
		err = sleep(ctx, time.Second) // connections, caches
	}
	if err != nil {
		b.close()
		return nil, err
	}
	return b, nil
}

// use writes and reads rows of a bucket at a steady rate.
func (b *bench) use(id shard.BucketID, rows int) (writes, reads *load) {
	mode, value := router.CallMR, noise(b.rowBytes)
	if b.anyReplica {
		mode = router.CallRO
	}
	writes = steady(float64(b.rate), false, func() error { return put(context.Background(), b.router, id, rand.IntN(rows), value) })
	reads = steady(float64(b.rate), false, func() error { return get(context.Background(), b.router, mode, id, rand.IntN(rows)) })
	return writes, reads
}

func (b *bench) close() {
	if b.writes != nil {
		b.writes.end()
		b.reads.end()
	}
	b.local.close()
}

func (b *bench) send(ctx context.Context, which shard.BucketID, to string) error {
	failed, err := b.router.SendBuckets(ctx, []shard.BucketID{which}, to)
	if err != nil {
		return err
	}
	return failed[which]
}

// move moves the bucket and waits until nothing is left of the move.
func (b *bench) move(ctx context.Context, to string) error {
	if err := b.send(ctx, bucket, to); err != nil {
		return err
	}
	return b.settle(ctx)
}

// prepare moves the bucket there and back, if that is wanted.
func (b *bench) prepare(ctx context.Context) error {
	if !b.warm {
		return nil
	}
	for _, to := range []string{"b", "a"} {
		if err := b.move(ctx, to); err != nil {
			return fmt.Errorf("the first moves: %w", err)
		}
	}
	return nil
}

// observed moves the bucket, the last time with what the flags want to know of it.
func (b *bench) observed(ctx context.Context, to string, last bool) error {
	if !last {
		return b.send(ctx, bucket, to)
	}
	return observed(b.profile, b.trace, func() error { return b.send(ctx, bucket, to) })
}

// settle waits until nothing is left of a move: one set has the bucket, and the other has no row of
// it, as far as those that answer know.
func (b *bench) settle(ctx context.Context) error {
	for {
		owners, rest := 0, 0
		for _, set := range []string{"a", "b"} {
			m, err := b.Master(ctx, set)
			if err != nil {
				return err
			}
			switch row := m.Storage.BucketRow(bucket); {
			case row.Owns() && !row.Moving():
				owners++
			case row.State != shard.Absent:
				rest++
			}
		}
		if owners == 1 && rest == 0 {
			return nil
		}
		if err := sleep(ctx, 20*time.Millisecond); err != nil {
			return fmt.Errorf("%d sets own the bucket, %d have something of it: %w", owners, rest, err)
		}
	}
}

// moved is what one move has shown.
type moved struct {
	writes, reads       window
	took                time.Duration
	handOver            time.Duration // the slowest write between the first refusal and the end of the move
	waited, tries, most int
	own, others         float64       // processors used meanwhile
	cpu                 time.Duration // of this process, until the source has deleted its rows
	written             int64         // bytes, in the same time
}

func (m moved) gap() time.Duration   { return m.writes.gap }
func (m moved) stall() time.Duration { return m.reads.quantile(1) }

// afterMove is how long compactions get to finish before anything is measured.
const afterMove = time.Second

const sizesHead = `| members | bucket | slowest write: median (worst) | usual p99.9 (slowest) | ratio | p99 of writes (usual) | slowest write at the hand-over | slowest read | usual p99.9 (slowest) | ratio | longest without a write | copied | processor time | written | tries per waiting call | failed calls |
|---|---|---|---|---|---|---|---|---|---|---|---|---|---|---|---|
`

// against returns three cells that compare the slowest call of each move with the usual p99.9.
func against(usual window, runs []moved, slowest func(moved) time.Duration) string {
	var worst time.Duration
	for _, m := range runs {
		worst = max(worst, slowest(m))
	}
	middle, tail := median(runs, slowest), usual.quantile(0.999)
	return fmt.Sprintf("%v (%v) | %v (%v) | %.1f× (%.1f×)", round(middle), round(worst), round(tail), round(usual.quantile(1)),
		middle.Seconds()/tail.Seconds(), worst.Seconds()/tail.Seconds())
}

// sizes measures moves of one size and prints a row.
func (o *moves) sizes(ctx context.Context, in setup, members, mib int) error {
	b, err := o.open(ctx, in, members, mib)
	if err != nil {
		return err
	}
	defer b.close()
	if err := b.prepare(ctx); err != nil {
		return err
	}
	before := time.Now().Add(afterMove)
	if err := sleep(ctx, afterMove+o.usual); err != nil {
		return err
	}
	usualWrites, usualReads := b.writes.between(before, time.Now()), b.reads.between(before, time.Now())
	var runs []moved
	for i := 0; len(runs) < o.runs && i < 4*o.runs; i++ {
		if err := sleep(ctx, afterMove); err != nil {
			return err
		}
		b.refused.take()
		was := look()
		from := was.at
		var m moved
		if err := b.observed(ctx, []string{"b", "a"}[i%2], len(runs) == o.runs-1); err != nil {
			return fmt.Errorf("the move of %d MiB: %w", mib, err)
		}
		m.took = time.Since(from)
		m.own, m.others = look().since(was)
		if err := b.settle(ctx); err != nil {
			return err
		}
		end := look()
		m.cpu, m.written = end.own-was.own, end.written-was.written
		m.writes, m.reads = b.writes.between(from, time.Now()), b.reads.between(from, time.Now())
		arrived := from.Add(m.took)
		m.handOver = b.writes.slowestDuring(b.refused.since(arrived), arrived)
		m.waited, m.tries, m.most = b.refused.take()
		if m.others <= o.calm {
			runs = append(runs, m)
		}
		fmt.Fprintf(os.Stderr, "  members %d, %d MiB, run %d: took %v (%.0f MiB/s), no write for %v at %v of it, slowest read %v, failed %d, waited %d calls with %d tries (most %d); processors used: %.2f, by others %.2f\n",
			members, mib, i+1, round(m.took), float64(mib)/m.took.Seconds(), round(m.gap()), round(m.writes.gapAt.Sub(from)), round(m.stall()), m.writes.failed+m.reads.failed,
			m.waited, m.tries, m.most, m.own, m.others)
		sayFailures(m.writes, m.reads)
	}
	if len(runs) == 0 {
		fmt.Printf("| %d | %d MiB | the machine was never calm |\n", members, mib)
		return nil
	}
	fails, perCall := 0, 0.0
	var written int64
	for _, m := range runs {
		fails += m.writes.failed + m.reads.failed
		written += m.written
		if m.waited > 0 {
			perCall = max(perCall, float64(m.tries+m.waited)/float64(m.waited))
		}
	}
	fmt.Printf("| %d | %d MiB | %s | %v (%v) | %v | %s | %v | %.0f MiB/s | %v | %d MiB | %.1f | %d |\n", members, mib,
		against(usualWrites, runs, func(m moved) time.Duration { return m.writes.quantile(1) }),
		round(median(runs, func(m moved) time.Duration { return m.writes.quantile(0.99) })), round(usualWrites.quantile(0.99)),
		round(median(runs, func(m moved) time.Duration { return m.handOver })), against(usualReads, runs, moved.stall),
		round(median(runs, moved.gap)), float64(mib)/median(runs, func(m moved) time.Duration { return m.took }).Seconds(),
		median(runs, func(m moved) time.Duration { return m.cpu }).Round(10*time.Millisecond), written/int64(len(runs))>>20, perCall, fails)
	return nil
}

func sayFailures(of ...window) {
	for _, w := range of {
		if w.err != nil {
			fmt.Fprintf(os.Stderr, "    first of %d failures: %v\n", w.failed, w.err)
		}
	}
}

func round(d time.Duration) time.Duration { return d.Round(100 * time.Microsecond) }
