package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// defaultCompareRate is how many bytes of rows per second each member reads to compare them.
	// defaultCompareEvery is how often all rows are compared, if the rate allows it.
	defaultCompareRate  = 4 << 20
	defaultCompareEvery = time.Hour
	// defaultCompareAgain is how often a part in which members differ is compared again.
	defaultCompareAgain = 15 * time.Second
	// compareFirst is the time from the start to the first comparison.
	compareFirst = time.Minute
	// compareRetry is the pause after a comparison that failed.
	compareRetry = 30 * time.Second
	// sumTime is how long a member may take to reply, besides reading its rows.
	sumTime = 10 * time.Second
	// minMajority is the smallest replica set in which a majority can outvote one member.
	minMajority = 3
	// handOverTime is how long a master with wrong rows tries to hand over.
	handOverTime = 3 * time.Second
)

// MemberLink is a Link that also reaches the other members of this replica set. Without it, rows
// are not compared.
type MemberLink interface {
	// OnMember calls fn with a client for one member of a replica set.
	OnMember(ctx context.Context, replicaSet, id string, fn func(context.Context, v1.StorageServiceClient) error) error
}

// runCompare compares the rows of all members while this member is the master: part by part, and
// then from the beginning again.
func (s *Storage) runCompare(ctx context.Context) {
	var from []byte
	began := time.Now()
	for next := min(compareFirst, s.opts.CompareEvery); ; {
		pace.Sleep(ctx, next)
		if ctx.Err() != nil {
			return
		}
		rate := s.compareRate.Load()
		if st := s.Status(); rate == 0 || st.State != engine.Master || len(st.Members) < 2 || st.OneCopy() {
			// Another master has compared in the meantime, so this one does not continue where it
			// once stopped.
			from, next = nil, min(compareRetry, s.opts.CompareEvery)
			continue
		}
		// CompareEvery counts from the beginning of a comparison, so a long one shortens the
		// pause after it.
		if len(from) == 0 {
			began = time.Now()
		}
		resp, err := s.CompareRows(ctx, from, rate)
		if err != nil {
			if ctx.Err() == nil && !errors.Is(err, shard.NonMaster) {
				s.opts.Logger.Warn("the rows of the members could not be compared", "replica_set", s.opts.ReplicaSet, "err", err)
			}
			next = min(compareRetry, s.opts.CompareEvery)
			continue
		}
		// The next part follows at once. CompareRate limits the load, not a pause
		// between the parts.
		next = 0
		if from = resp.GetNext(); len(from) == 0 {
			s.compared.Store(time.Now().Unix())
			next = time.Until(began.Add(s.opts.CompareEvery))
		}
	}
}

// runCompareAgain repeats the comparison of the parts in which members differ, while this member is
// the master. An alert thus ends soon after the member with wrong rows has been filled.
func (s *Storage) runCompareAgain(ctx context.Context) {
	for {
		pace.Sleep(ctx, s.opts.CompareAgain)
		if ctx.Err() != nil {
			return
		}
		rate := s.compareRate.Load()
		// A comparison begins with a command in the log, which only the master can append. Any member may become master
		// later, so the loop goes on.
		if rate == 0 || s.Status().State != engine.Master {
			continue
		}
		for _, d := range s.differences() {
			resp, err := s.CompareRows(ctx, []byte(d.from), rate)
			if err != nil || len(resp.GetMissing()) > 0 {
				break // the other parts would wait for the same members
			}
		}
	}
}

// CompareRows makes all members sum up a part of their rows as of the same command, and compares
// the results. from is empty for the beginning, and otherwise Next of the previous response. rate
// limits how many bytes per second each member reads, 0 for no limit. Differences are checked
// twice. A member that a majority contradicts has to discard its rows. A difference remains an
// alert until a later comparison finds that the members have the same rows. It is for the master.
func (s *Storage) CompareRows(ctx context.Context, from []byte, rate uint64) (*v1.CompareRowsResponse, error) {
	if len(from) > 0 && slices.Compare(from, firstLooked) < 0 {
		return nil, &shard.Error{Code: shard.InvalidArguments, ReplicaSet: s.opts.ReplicaSet, Reason: "invalid start key"}
	}
	select {
	// A member keeps only its latest look, so a second comparison would end the first one.
	case s.comparing <- struct{}{}:
		defer func() { <-s.comparing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	found, err := s.lookAll(ctx, from, rate)
	if err != nil {
		return nil, err
	}
	wrong := judge(found)
	if len(wrong) > 0 {
		// A second look makes sure that the rows are wrong and not just the sum, which a memory
		// error may have changed. Only what both looks agree on counts.
		first := wrong
		if found, err = s.lookAll(ctx, from, rate); err != nil {
			return nil, err
		}
		wrong = slices.DeleteFunc(judge(found), func(d *v1.RowDifference) bool {
			return !slices.ContainsFunc(first, func(e *v1.RowDifference) bool {
				return e.GetMember() == d.GetMember() && e.GetBucket() == d.GetBucket()
			})
		})
	}
	resp := &v1.CompareRowsResponse{Next: found.next(), Differences: wrong}
	for _, p := range found.sums[s.Status().Member].GetParts() {
		resp.Rows += p.GetRows()
		resp.Bytes += p.GetBytes()
		resp.Bucket = p.GetBucket()
	}
	for _, m := range found.members {
		if found.sums[m.ID] == nil {
			resp.Missing = append(resp.Missing, m.ID)
		}
	}
	// The differences are recorded before anything is done about them: the next step may end this
	// member's mastership.
	if err := s.noteDifferences(ctx, from, resp); err != nil {
		return nil, err
	}
	if err := s.noteSame(ctx, from, found, resp); err != nil {
		return nil, err
	}
	if err := s.rebuildOne(ctx, found, wrong); err != nil {
		s.opts.Logger.Warn("a member with wrong rows stays in service for now", "replica_set", s.opts.ReplicaSet, "err", err)
	}
	return resp, nil
}

// rebuildOne makes the others fill one of the members that are wrong. The rows come from the master. So
// if the master itself is wrong, in any part of the rows, it hands over first and leaves the rest
// to its successor.
func (s *Storage) rebuildOne(ctx context.Context, found *evidence, wrong []*v1.RowDifference) error {
	wrong = slices.DeleteFunc(wrong, func(d *v1.RowDifference) bool { return d.GetMember() == "" })
	if len(wrong) == 0 {
		return nil
	}
	suspects := map[string]bool{}
	for _, d := range s.differences() {
		suspects[d.member] = true
	}
	for _, d := range wrong {
		s.outvoted[d.GetMember()] = found.sums[d.GetMember()].GetCopy()
	}
	if ours := s.Status().Member; suspects[ours] {
		for _, m := range found.members {
			if m.Voter && found.sums[m.ID] != nil && !suspects[m.ID] {
				ctx, cancel := context.WithTimeout(ctx, handOverTime)
				defer cancel()
				return s.HandOver(ctx, m.ID)
			}
		}
		return errors.New("every reachable member has some wrong rows")
	}
	for _, d := range wrong {
		if found.canSpare(d.GetMember()) {
			// One at a time: while it is being filled, the others have to form a majority
			// without it.
			return s.sendAway(ctx, d) // the others follow when this one is back
		}
	}
	return nil
}

// lookAll logs a look and returns what the members have found. Those that do not reply in time are
// missing; this one never is.
func (s *Storage) lookAll(ctx context.Context, from []byte, rate uint64) (*evidence, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTime+sumTime)
	defer cancel()
	at := newLook(from, rate)
	// The look is a command in the log, so every member takes its sums at the same position,
	// however far behind it is at the moment.
	if _, err := s.system(ctx, fnNothing, at.encode()); err != nil {
		return nil, err
	}
	st := s.Status()
	members := slices.Clone(st.Members)
	if !st.MembersHoldRows() {
		members = slices.DeleteFunc(members, func(m engine.Member) bool { return m.ID != st.Member })
	}
	link, _ := s.opts.Link.(MemberLink)
	var mu sync.Mutex
	all := map[string]*v1.SumRowsResponse{}
	var group sync.WaitGroup
	for _, m := range members {
		if m.ID == st.Member || link == nil {
			continue
		}
		group.Go(func() {
			var sums *v1.SumRowsResponse
			err := link.OnMember(ctx, s.opts.ReplicaSet, m.ID, func(ctx context.Context, c v1.StorageServiceClient) (err error) {
				sums, err = c.SumRows(ctx, &v1.SumRowsRequest{Look: at.id})
				return err
			})
			if err != nil {
				return // a member that does not reply is reported as missing
			}
			mu.Lock()
			defer mu.Unlock()
			all[m.ID] = sums
		})
	}
	// Without the sums of this member there is nothing to compare with, so the others need not be
	// waited for.
	ours, err := s.SumRows(ctx, at.id)
	if err != nil {
		cancel()
	}
	group.Wait()
	if err != nil {
		return nil, err
	}
	all[st.Member] = ours
	return &evidence{members: members, sums: all, same: s.sameCopies(), outvoted: s.outvoted}, nil
}

// sendAway makes another member discard its rows.
func (s *Storage) sendAway(ctx context.Context, d *v1.RowDifference) error {
	link, ok := s.opts.Link.(MemberLink)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sumTime)
	defer cancel()
	return link.OnMember(ctx, s.opts.ReplicaSet, d.GetMember(), func(ctx context.Context, c v1.StorageServiceClient) error {
		_, err := c.DiscardRows(ctx, &v1.DiscardRowsRequest{Reason: fmt.Sprintf("bucket %d: %s", d.GetBucket(), d.GetText())})
		return err
	})
}
