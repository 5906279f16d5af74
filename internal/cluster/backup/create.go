package backup

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/keys"
	"github.com/switchyard-dev/switchyard/internal/base/version"
	"github.com/switchyard-dev/switchyard/internal/cluster/admin"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/record"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// maxStall is how long snapshots are kept for a caller that takes no rows.
const maxStall = 10 * time.Minute

func (s *Service) CreateBackup(req *v1.CreateBackupRequest, stream v1.BackupService_CreateBackupServer) error {
	limit := Throttle{BytesPerSecond: req.GetBytesPerSecond()}
	if limit.BytesPerSecond != 0 && limit.BytesPerSecond < MinRate {
		return invalid("bytes_per_second must be 0 or at least %d", MinRate)
	}
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	// The replica sets refuse a cut during a restore too, but takeCut would keep trying for half a minute.
	st, err := s.refresh(ctx, router.CallMR)
	if err != nil {
		return admin.UserError(err)
	} else if st.restoring() {
		return refused("a backup is being restored here; finish the restore, or give up with: switchyard restore --abort")
	}
	if err := s.o.Migrating(); err != nil {
		return err
	}
	store, err := s.identify(ctx, st)
	if err != nil {
		return admin.UserError(err)
	}
	c, err := s.takeCut(ctx)
	if err != nil {
		return admin.UserError(err)
	}
	defer s.endCut(ctx, c)
	var moved atomic.Bool
	go s.keepCut(ctx, c, &moved)

	source := &v1.BackupSource{Cluster: s.o.Cluster, Store: store, RestoredFrom: st.origin.GetBackup(),
		Time: timestamppb.New(c.time), Version: version.String(), FeatureLevel: uint32(s.o.Level.Level())}
	// While an upgrade is being finished, a replica set can be ahead of this node. A restore must support the highest level.
	for _, set := range c.sets {
		source.BucketCount, source.FeatureLevel = set.GetBucketCount(), max(source.GetFeatureLevel(), set.GetFeatureLevel())
	}
	if err := stream.Send(&v1.CreateBackupResponse{Source: source}); err != nil {
		return err
	}
	counts := &v1.BackupCounts{}
	// The spans are in the order of their buckets, so the records are sorted, which an incremental backup relies on.
	for _, span := range c.spans {
		for from := record.Start(span.first); len(from) > 0; {
			page, err := s.readCut(ctx, c, span.set, from, record.Start(span.last+1))
			if err != nil {
				return err
			}
			if from = page.GetNext(); len(page.GetRows()) > 0 {
				if err := cmp.Or(count(counts, page.GetRows()), stream.Send(&v1.CreateBackupResponse{Rows: page.GetRows()})); err != nil {
					return admin.UserError(err)
				}
			}
			moved.Store(true)
			if err := limit.Wait(ctx, len(page.GetRows())); err != nil {
				return admin.UserError(err)
			}
		}
	}
	return stream.Send(&v1.CreateBackupResponse{Counts: counts})
}

// keepCut keeps the snapshots of all replica sets while one is being read, unless moved stays false for maxStall.
func (s *Service) keepCut(ctx context.Context, c *cut, moved *atomic.Bool) {
	const every = storage.CutIdle / 4
	for last := time.Now(); pace.Sleep(ctx, every) && time.Since(last) < maxStall; {
		if moved.Swap(false) {
			last = time.Now()
		}
		ask, cancel := context.WithTimeout(ctx, every)
		// A snapshot that is lost matters only if it has yet to be read, and then the read says so.
		_ = s.onHolders(ask, c, func(ctx context.Context, holder v1.StorageServiceClient) error {
			_, err := holder.ReadCut(ctx, &v1.ReadCutRequest{Id: c.id})
			return err
		})
		cancel()
	}
}

func (s *Service) readCut(ctx context.Context, c *cut, set string, from, to []byte) (page *v1.ReadCutResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	member := c.sets[set].GetMember()
	err = s.o.Router.OnMember(ctx, set, member, func(ctx context.Context, holder v1.StorageServiceClient) (err error) {
		page, err = holder.ReadCut(ctx, &v1.ReadCutRequest{Id: c.id, From: from, To: to})
		return err
	})
	if err != nil {
		return nil, reason.New(codes.Unavailable, reason.NotReady, nil, "cannot read the snapshot on node %s: %v", member, err)
	}
	return page, nil
}

func count(counts *v1.BackupCounts, records []byte) error {
	return record.Each(records, func(r record.Record) error {
		counts.Rows++
		switch shard.Space(r.Space()) {
		case rows.SpaceBacklog, rows.SpaceDeferred:
			counts.Tasks++
		case rows.SpaceQueues:
			counts.Queues++
		case keys.SpaceKeys:
			counts.ApiKeys++
		}
		return nil
	})
}

// OldestQueue returns when the oldest queue in some records was created, or else known if that is earlier and not zero.
func OldestQueue(records []byte, known time.Time) time.Time {
	_ = record.Each(records, func(r record.Record) error { // Storing the records checks them.
		if r.Deletes() || shard.Space(r.Space()) != rows.SpaceQueues {
			return nil
		}
		_, _, value := r.Row()
		if q, err := queuerow.Decode(value); err == nil && (known.IsZero() || q.GetCreatedAt().AsTime().Before(known)) {
			known = q.GetCreatedAt().AsTime()
		}
		return nil
	})
	return known
}
