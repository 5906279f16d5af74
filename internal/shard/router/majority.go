package router

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// A replica set without a master usually has a new one after a second, so calls wait for it. Without a
// majority there is none until somebody starts the missing nodes. Whoever calls should learn that at
// once, and not when the deadline has passed.

const (
	// electionTime is how long a replica set may be without a master before its members are asked
	// whether they can elect one.
	electionTime = time.Second
	// majorityCheckTime limits how long the members may take to answer. majorityCheckAge is how long the result is
	// used, for all calls together.
	majorityCheckTime = 300 * time.Millisecond
	majorityCheckAge  = 500 * time.Millisecond
	// lossAge is how long a loss is believed while the members that did not answer remain silent.
	lossAge = 3 * majorityCheckAge
	// quietTime is how long a member must not have reported before it may be frozen or cut off: two
	// heartbeats of its discovery stream.
	quietTime = time.Second
)

// majorityCheck is the latest answer to whether a replica set can elect a master.
type majorityCheck struct {
	mu  sync.Mutex
	at  time.Time
	seq uint64 // of the replica set, at the time of the question
	// loss is nil if it can. It is read without mu, which is held while the members are asked.
	loss atomic.Pointer[majorityLoss]
}

// majorityLoss is the finding that a replica set cannot elect a master.
type majorityLoss struct {
	at     time.Time
	code   shard.Code
	why    string
	silent []*member // those that could not be reached
}

// holds reports whether asking again would only mean waiting for the same silent members.
func (l *majorityLoss) holds() bool {
	return l != nil && len(l.silent) > 0 && time.Since(l.at) < lossAge &&
		!slices.ContainsFunc(l.silent, func(m *member) bool { return m.lastHeard().After(l.at) })
}

// CheckMajority returns NO_MAJORITY if the replica set of a bucket is known to have lost its majority,
// and nil otherwise. It is for callers that wait for something else which depends on the bucket.
func (r *Router) CheckMajority(b shard.BucketID) error {
	if r.check(b) == nil {
		if s := r.routes[b].Load(); s != nil {
			return s.noMajority(b)
		}
	}
	return nil
}

// hopeless returns the error of a call that should not go on waiting. Without a majority no election can end the wait, so
// the caller is told now and not at its deadline. But a replica set that restarts looks the same.
func (r *Router) hopeless(s *replicaSet, b shard.BucketID) error {
	if r.opts.Patient {
		return nil
	}
	return s.noMajority(b)
}

// SilentMembers returns the members that do not answer, of the replica sets that have lost their
// majority. It asks nobody while all replica sets have a master.
func (r *Router) SilentMembers() (ids []string) {
	for _, s := range r.all() {
		// Where there is a master, a silent member holds up no call.
		if !s.lacksMaster() {
			continue
		}
		if loss := s.judgeMajority(); loss != nil {
			for _, m := range loss.silent {
				ids = append(ids, m.ID)
			}
		}
	}
	return ids
}

// lacksMaster reports whether there has been no sign of a master for longer than an election takes.
func (s *replicaSet) lacksMaster() bool {
	m := s.master.Load()
	return s.local == nil && (s.masterless(time.Now()) >= electionTime || m != nil && m.quiet())
}

// noMajority returns an error if the replica set has no master and cannot elect one, because too few of
// its members have their data and answer, or its database has lost commits. It returns nil if that is not
// certain. It can take majorityCheckTime.
func (s *replicaSet) noMajority(b shard.BucketID) error {
	if !s.lacksMaster() {
		return nil
	}
	loss := s.verdict.loss.Load()
	if !loss.holds() {
		loss = s.judgeMajority()
	}
	// A master may have been found while the members were asked.
	if loss == nil || !s.lacksMaster() {
		return nil
	}
	return &shard.Error{Code: loss.code, Bucket: b, ReplicaSet: s.name, Reason: loss.why}
}

// judgeMajority asks the members, unless that has just been done.
func (s *replicaSet) judgeMajority() *majorityLoss {
	v := &s.verdict
	v.mu.Lock()
	defer v.mu.Unlock()
	if seq := s.seq.Load(); v.at.IsZero() || time.Since(v.at) > majorityCheckAge || v.seq != seq {
		v.loss.Store(s.askForMajority())
		v.at, v.seq = time.Now(), seq
	}
	return v.loss.Load()
}

// untilMajorityCheck returns how long a call can wait before noMajority may have something to say, or 0 if
// that has no time.
func (s *replicaSet) untilMajorityCheck() time.Duration {
	if m := s.masterless(time.Now()); m > 0 {
		return max(electionTime-m, 0)
	}
	return 0
}

func (s *replicaSet) askForMajority() *majorityLoss {
	loss := &majorityLoss{at: time.Now(), code: shard.NoMajority}
	// The result is for all callers, so none of their contexts applies.
	ctx, cancel := context.WithTimeout(context.Background(), majorityCheckTime)
	defer cancel()
	members := *s.members.Load()
	infos, errs := make([]*v1.StorageInfoResponse, len(members)), make([]error, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			errs[i] = m.conn.admin(ctx, func(ctx context.Context, c v1.StorageServiceClient) (err error) {
				infos[i], err = c.StorageInfo(ctx, &v1.StorageInfoRequest{})
				return err
			})
		})
	}
	wg.Wait()
	// A member on a whole copy of the database can still take over.
	hopeful := slices.ContainsFunc(infos, func(i *v1.StorageInfoResponse) bool {
		return i != nil && warningCode(i) != shard.LostCommits && warningCode(i) != shard.StoreFailed
	})
	for _, info := range infos {
		if warningCode(info) == shard.LostCommits && !hopeful {
			loss.code, loss.why = shard.LostCommits, info.GetWarning()
			return loss
		}
	}
	said := map[string]*v1.StorageInfoResponse{}
	// Silence alone may be due to a pause of this process. A member that has lost its master confirms it.
	confirmed := slices.ContainsFunc(infos, func(i *v1.StorageInfoResponse) bool { return i != nil && i.GetMaster() == "" })
	for i, m := range members {
		switch up, why := m.isUp(); {
		case errs[i] == nil:
			said[m.ID] = infos[i]
		case up && !(confirmed && m.quiet()):
			return nil // a member that is merely slow may well vote
		case !errors.Is(why, shard.InvalidConfig):
			loss.silent = append(loss.silent, m)
		}
	}
	switch r := RemainsOf(said); {
	case len(said) == 0:
		loss.why = fmt.Sprintf("none of its %d members answers", len(members))
	case r.Voters == 0 && len(r.Damaged) == 0, r.Electable():
		return nil // it is not part of the store yet, or about to elect a master
	default:
		loss.why = r.String()
	}
	return loss
}
