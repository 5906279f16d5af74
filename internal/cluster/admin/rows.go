package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// checkReads bounds the members that are read at once.
	checkReads = 4
	// checkList is how many buckets are asked for in one request.
	checkList = 500
	// What differs is compared again so often, with a pause that grows to the longest.
	compareTries     = 40
	comparePause     = 5 * time.Millisecond
	longestCompare   = 250 * time.Millisecond
	namedDifferences = 3
)

// digest is what one member has of a bucket.
type digest struct {
	state    shard.State
	peer     string
	transfer uint64
	rows     uint64
	bytes    uint64
	sum      uint64
}

func (d digest) sameRows(o digest) bool {
	return d.rows == o.rows && d.bytes == o.bytes && d.sum == o.sum
}

// rows compares the rows of each replica set's members.
func (c *check) rows(ctx context.Context, info router.Info, p *places) error {
	jobs := c.comparisons(info, p)
	for _, j := range jobs {
		c.toCheck.Add(uint64(len(j.buckets) * (1 + len(j.replicas))))
	}
	if err := c.say("reading all rows"); err != nil {
		return err
	}
	if err := c.readAll(ctx, jobs); err != nil {
		return err
	}
	for _, j := range jobs {
		for _, d := range j.of[j.master] {
			c.sum.Rows += d.rows
			c.sum.Bytes += d.bytes
		}
		for _, id := range j.replicas {
			if err := c.report(j.compare(ctx, id)...); err != nil {
				return err
			}
		}
		if err := c.report(j.unread...); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// comparisons says which buckets of which members are to be compared: in each replica set those that it owns.
func (c *check) comparisons(info router.Info, p *places) (jobs []*comparison) {
	owned := map[string][]shard.BucketID{}
	for _, b := range c.buckets {
		for _, o := range p.owners(b) {
			owned[o.set] = append(owned[o.set], b)
		}
	}
	for i := range info.ReplicaSets {
		set := &info.ReplicaSets[i]
		if set.Master == "" || len(owned[set.Name]) == 0 {
			continue // that it has no master is a finding of its own
		}
		j := &comparison{c: c, set: set.Name, master: set.Master, buckets: owned[set.Name]}
		for k := range set.Members {
			// One that was the master until a moment ago may still say so. A member that was taken out keeps
			// the rows of that day.
			if m := &set.Members[k]; m.Err == nil && m.ID != set.Master && set.Status.MembersHoldRows() && memberState(set, m) != memberNone && (m.State == engine.Replica || m.State == engine.Master) {
				j.replicas = append(j.replicas, m.ID)
			}
		}
		jobs = append(jobs, j)
	}
	return jobs
}

// readAll reads the members of all comparisons at once, and tells the caller how far that is. It returns when
// nobody reads any more, also when the caller has gone: only then may others touch what was read.
func (c *check) readAll(ctx context.Context, jobs []*comparison) (failed error) {
	var wg sync.WaitGroup
	limit := make(chan struct{}, checkReads)
	for _, j := range jobs {
		wg.Go(func() { j.readAll(ctx, limit) })
	}
	done := make(chan struct{})
	go func() { wg.Wait(); close(done) }()
	tick := time.NewTicker(progressTime)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if failed == nil {
				failed = c.say("") // when it fails the caller is gone, which ends ctx and so the reading
			}
		case <-done:
			return failed
		}
	}
}

// comparison is that of one replica set's members.
type comparison struct {
	c        *check
	set      string
	master   string
	replicas []string
	buckets  []shard.BucketID

	mu     sync.Mutex
	of     map[string]map[shard.BucketID]digest // by member
	unread []*v1.StoreFinding
}

// readAll reads all members once.
func (j *comparison) readAll(ctx context.Context, limit chan struct{}) {
	j.of = map[string]map[shard.BucketID]digest{}
	var wg sync.WaitGroup
	for _, id := range append([]string{j.master}, j.replicas...) {
		wg.Go(func() {
			limit <- struct{}{}
			defer func() { <-limit }()
			digests, _, err := j.c.s.digests(ctx, j.set, id, j.buckets, func() { j.c.checked.Add(1) })
			j.mu.Lock()
			defer j.mu.Unlock()
			j.of[id] = digests
			if err != nil {
				j.unread = append(j.unread, &v1.StoreFinding{
					Severity: severityError, Kind: kindNotChecked, ReplicaSet: j.set, Member: id, Text: "its rows could not be read: " + err.Error(),
					Repair: "see its node's log, then run the check again",
				})
			}
		})
	}
	wg.Wait()
}

// digests reads buckets on a member: what it has of each, and the last command that it had applied before it
// began.
func (s *Service) digests(ctx context.Context, set, id string, buckets []shard.BucketID, count func()) (out map[shard.BucketID]digest, applied uint64, err error) {
	out = make(map[shard.BucketID]digest, len(buckets))
	first := true
	for part := range slices.Chunk(buckets, checkList) {
		var at uint64
		err = s.router.OnMember(ctx, set, id, func(ctx context.Context, c v1.StorageServiceClient) error {
			stream, err := c.CheckBuckets(ctx, &v1.CheckBucketsRequest{Buckets: numbers(part)})
			if err != nil {
				return err
			}
			return each(stream, func(resp *v1.CheckBucketsResponse) error {
				if resp.GetApplied() > 0 {
					at = resp.GetApplied()
				}
				for _, b := range resp.GetBuckets() {
					out[shard.BucketID(b.GetBucket())] = digest{
						state: shard.State(b.GetState()), peer: b.GetPeer(), transfer: b.GetTransfer(),
						rows: b.GetRows(), bytes: b.GetBytes(), sum: b.GetSum(),
					}
					count()
				}
				return nil
			})
		})
		if err != nil {
			return nil, 0, err
		}
		if first || at < applied {
			applied, first = at, false
		}
	}
	return out, applied, nil
}

// compare compares a replica with its master. What differs may have been written between the two readings:
// it is read again, on the master, on the replica once that has applied all that the master had, and on
// the master. Where the two readings of the master are equal, and the replica's is another, they differ. That
// must be found twice: for a moment the master's rows have a command that it does not count as applied yet.
func (j *comparison) compare(ctx context.Context, id string) []*v1.StoreFinding {
	if j.of[j.master] == nil || j.of[id] == nil {
		return nil // it is told that they could not be read
	}
	open := differing(j.buckets, j.of[j.master], j.of[id])
	master, replica := map[shard.BucketID]digest{}, map[shard.BucketID]digest{}
	var wrong []shard.BucketID
	suspect := map[shard.BucketID]bool{}
	var last error
	pause := pace.Doubling(comparePause, longestCompare)
	nothing := func() {}
	for try := 0; len(open) > 0 && try < compareTries && ctx.Err() == nil; try++ {
		if try > 0 {
			pause.Sleep(ctx)
		}
		before, _, err := j.c.s.digests(ctx, j.set, j.master, open, nothing)
		var info *v1.StorageInfoResponse
		if err == nil {
			info, err = j.c.s.info(ctx, j.set, j.master)
		}
		var theirs map[shard.BucketID]digest
		var applied uint64
		if err == nil {
			theirs, applied, err = j.c.s.digests(ctx, j.set, id, open, nothing)
		}
		var after map[shard.BucketID]digest
		if err == nil {
			after, _, err = j.c.s.digests(ctx, j.set, j.master, open, nothing)
		}
		if last = err; err != nil {
			continue
		}
		var still []shard.BucketID
		for _, b := range open {
			switch ours := before[b]; {
			case theirs[b] == ours && ours == after[b]:
			case ours == after[b] && applied >= info.GetApplied() && !suspect[b]:
				suspect[b] = true
				still = append(still, b)
			case ours == after[b] && applied >= info.GetApplied():
				wrong = append(wrong, b)
				master[b], replica[b] = ours, theirs[b]
			default:
				still = append(still, b)
			}
		}
		open = still
	}
	return j.judge(id, wrong, open, master, replica, last)
}

func differing(buckets []shard.BucketID, a, b map[shard.BucketID]digest) []shard.BucketID {
	return slices.DeleteFunc(slices.Clone(buckets), func(id shard.BucketID) bool { return a[id] == b[id] })
}

// judge makes findings of what a replica has that is wrong, and of what could not be compared.
func (j *comparison) judge(id string, wrong, open []shard.BucketID, master, replica map[shard.BucketID]digest, last error) (found []*v1.StoreFinding) {
	// Two members do not tell which of them is wrong, and it can be the master. So this advises nothing that
	// would discard a copy.
	const repair = "keep all copies: the master may be the one that is wrong; to find out, and have the wrong one rebuilt, run: switchyard shard check --deep"
	byKind := map[string][]shard.BucketID{}
	for _, b := range wrong {
		kind := kindStateDiffer
		if !master[b].sameRows(replica[b]) {
			kind = kindRowsDiffer
		}
		byKind[kind] = append(byKind[kind], b)
	}
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		f := &v1.StoreFinding{Severity: severityError, Kind: kind, ReplicaSet: j.set, Member: id, Buckets: spansOf(byKind[kind]), Repair: repair}
		for i, b := range byKind[kind] {
			m, r := master[b], replica[b]
			switch {
			case i == namedDifferences:
				f.Text += " …"
			case i > namedDifferences:
			case kind == kindRowsDiffer:
				f.Text += fmt.Sprintf("bucket %d has %d rows with checksum %016x on the master %s, and %d rows with %016x here; ", b, m.rows, m.sum, j.master, r.rows, r.sum)
			default:
				f.Text += fmt.Sprintf("bucket %d is %s on the master %s, and %s here; ", b, m.state, j.master, r.state)
			}
		}
		found = append(found, f)
	}
	if len(open) > 0 {
		f := &v1.StoreFinding{
			Severity: severityWarning, Kind: kindNotChecked, ReplicaSet: j.set, Member: id, Buckets: spansOf(open),
			Text: "they could not be compared, because they change constantly or the replica lags behind", Repair: "run the check again when there is less load, or use --deep",
		}
		if last != nil {
			f.Severity, f.Text, f.Repair = severityError, "they could not be read: "+last.Error(), "check the nodes, then run the check again"
		}
		found = append(found, f)
	}
	return found
}
