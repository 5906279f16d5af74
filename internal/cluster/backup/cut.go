package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// firstHold is how long writes may wait for the first attempt at a cut. Usually they wait for two commits.
	firstHold = 250 * time.Millisecond
	// cutTime bounds all attempts.
	cutTime = 30 * time.Second
	// endTime bounds the release of the snapshots, which otherwise expire.
	endTime = 2 * time.Second
)

// cut is a snapshot in each replica set, all of one moment.
type cut struct {
	id    uint64
	time  time.Time
	sets  map[string]*v1.BeginCutResponse
	spans []span
}

// span is a range of buckets to read from one replica set.
type span struct {
	set         string
	first, last uint32
}

// takeCut tries until it has a cut, which must be ended.
func (s *Service) takeCut(ctx context.Context) (*cut, error) {
	ctx, cancel := context.WithTimeout(ctx, cutTime)
	defer cancel()
	// The pauses are longer than the holds, so that clients get most of the time however many attempts fail.
	holds, pause := pace.Doubling(firstHold, storage.MaxCutHold), pace.Jittered(2*firstHold, 4*storage.MaxCutHold)
	var last error
	for {
		c := &cut{id: rand.Uint64(), sets: map[string]*v1.BeginCutResponse{}}
		err := s.tryCut(ctx, c, holds.Next())
		if err == nil {
			return c, nil
		}
		s.endCut(ctx, c)
		if hopeless(err) {
			return nil, err
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if !pause.Sleep(ctx) {
			return nil, reason.New(codes.Unavailable, reason.NotReady, nil, "cannot take a snapshot of all replica sets at one moment: %v; see: switchyard shard info", last)
		}
	}
}

// hopeless reports whether an error is one that only an operator can remove.
func hopeless(err error) bool {
	return errors.Is(err, shard.SplitIsInProgress) || errors.Is(err, shard.BucketIsCorrupted) || reason.Of(err) == reason.UpgradeBlocked
}

func (s *Service) tryCut(ctx context.Context, c *cut, hold time.Duration) error {
	// No writes wait for a replica set that is known to be down. If it has buckets, plan finds them missing.
	var names []string
	for _, set := range s.o.Router.Info(ctx).ReplicaSets {
		if set.Master != "" {
			names = append(names, set.Name)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 2*hold)
	defer cancel()
	var mu sync.Mutex
	c.time = s.o.Clock.Now()
	err := each(names, func(name string) error {
		return s.o.Router.OnMaster(ctx, name, func(ctx context.Context, master v1.StorageServiceClient) error {
			resp, err := master.BeginCut(ctx, &v1.BeginCutRequest{Id: c.id, HoldMilliseconds: uint32(hold.Milliseconds())})
			if status.Code(err) == codes.Unimplemented {
				return reason.New(codes.FailedPrecondition, reason.UpgradeBlocked, nil, "the master of replica set %s runs a version without backups; upgrade it", name)
			} else if err == nil {
				mu.Lock()
				defer mu.Unlock()
				c.sets[name] = resp
			}
			return err
		})
	})
	if err == nil {
		err = s.onHolders(ctx, c, func(ctx context.Context, holder v1.StorageServiceClient) error {
			_, err := holder.ConfirmCut(ctx, &v1.ConfirmCutRequest{Id: c.id})
			return err
		})
	}
	if err == nil {
		c.spans, err = plan(c.sets)
	}
	return err
}

// plan chooses the copy of each bucket, from the states that the replica sets had at one moment.
func plan(sets map[string]*v1.BeginCutResponse) (spans []span, err error) {
	var count uint32
	for name, set := range sets {
		if count != 0 && count != set.GetBucketCount() {
			return nil, &shard.Error{Code: shard.SplitIsInProgress, ReplicaSet: name, Reason: "the replica sets have different values of bucket_count"}
		}
		count = set.GetBucketCount()
	}
	type move struct {
		bucket   uint32
		transfer uint64
	}
	owners, senders, received := map[uint32]string{}, map[move]string{}, []move(nil)
	for _, name := range slices.Sorted(maps.Keys(sets)) {
		for _, b := range sets[name].GetBuckets() {
			switch state := shard.State(b.GetState()); {
			case state.CanRead() && owners[b.GetId()] != "":
				return nil, &shard.Error{Code: shard.BucketIsCorrupted, Bucket: shard.BucketID(b.GetId()),
					Reason: fmt.Sprintf("replica sets %s and %s both have it; run: switchyard shard check", owners[b.GetId()], name)}
			case state.CanRead():
				owners[b.GetId()] = name
			case state == shard.Sent:
				senders[move{b.GetId(), b.GetTransfer()}] = name
			case state == shard.Receiving:
				received = append(received, move{b.GetId(), b.GetTransfer()})
			}
		}
	}
	// Between the handover and the activation nobody can write, and the source still has all rows. That the source has sent the
	// bucket is not enough, because a destination that did not answer may have written since.
	for _, m := range received {
		if owners[m.bucket] == "" {
			owners[m.bucket] = senders[m]
		}
	}
	for b := uint32(1); b <= max(count, 1); b++ {
		switch last := len(spans) - 1; {
		case owners[b] == "":
			return nil, fmt.Errorf("no replica set with a master has bucket %d", b)
		case last >= 0 && spans[last].set == owners[b]:
			spans[last].last = b
		default:
			spans = append(spans, span{owners[b], b, b})
		}
	}
	return spans, nil
}

// onHolders calls fn for all members that have a snapshot of a cut, at once.
func (s *Service) onHolders(ctx context.Context, c *cut, fn func(context.Context, v1.StorageServiceClient) error) error {
	return each(slices.Collect(maps.Keys(c.sets)), func(name string) error {
		return s.o.Router.OnMember(ctx, name, c.sets[name].GetMember(), fn)
	})
}

func (s *Service) endCut(ctx context.Context, c *cut) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endTime)
	defer cancel()
	_ = s.onHolders(ctx, c, func(ctx context.Context, holder v1.StorageServiceClient) error {
		_, err := holder.EndCut(ctx, &v1.EndCutRequest{Id: c.id})
		return err
	})
}

// each calls fn for all replica sets at once, and returns one of the errors.
func each(sets []string, fn func(name string) error) error {
	var g errgroup.Group
	for _, name := range sets {
		g.Go(func() error { return fn(name) })
	}
	return g.Wait()
}
