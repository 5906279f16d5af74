package backup

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/cluster/admin"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// SinglePrefix begins the name of a store that has no cluster ID.
const SinglePrefix = "single:"

// MaxSequenceFloor keeps sequence numbers from overflowing.
const MaxSequenceFloor = 1 << 62

// noticeTime lets the nodes see that a restore has ended, so that its caller's next command finds them ready.
const noticeTime = 4 * readEveryRestoring

func refused(format string, args ...any) error {
	return reason.New(codes.FailedPrecondition, reason.RestoreRefused, nil, format, args...)
}

func (s *Service) RestoreBackup(stream v1.BackupService_RestoreBackupServer) error {
	return admin.UserError(s.restore(stream))
}

func (s *Service) restore(stream v1.BackupService_RestoreBackupServer) error {
	ctx := stream.Context()
	req, err := stream.Recv()
	if err != nil {
		return err
	}
	begin := req.GetBegin()
	if begin.GetHistoryOnly() {
		return s.resumeHistory(stream, begin)
	}
	var own []*v1.StoredQueue
	at, err := s.check(ctx, begin)
	if err == nil && !begin.GetCheckOnly() {
		at, own, err = s.begin(ctx, at, begin.GetId())
	}
	if err != nil {
		return err
	}
	if err := stream.Send(&v1.RestoreBackupResponse{HistoryMayFollow: s.hasStages()}); err != nil || begin.GetCheckOnly() {
		return err
	}
	s.o.Logger.Info("restoring a backup", "backup", begin.GetId(), "from_cluster", begin.GetSource().GetCluster())

	l := s.newLoader(ctx, at.GetAttempt(), begin, own)
	defer l.stop()
	for req.GetEnd() == nil {
		if req, err = stream.Recv(); errors.Is(err, io.EOF) {
			err = invalid("the call ended before its last request")
		}
		if err == nil {
			err = l.take(req.GetRows())
		}
		if err == nil && req.GetRepair() != "" {
			err = l.repair(req.GetRepair())
		}
		if err == nil && req.GetEnd() == nil {
			err = stream.Send(&v1.RestoreBackupResponse{})
		}
		if err != nil {
			s.o.Logger.Warn("the restore broke off; the store refuses clients until it is repeated or aborted", "backup", begin.GetId(), "err", err)
			return err
		}
	}
	if err := l.finish(req.GetEnd().GetRows()); err != nil {
		return err
	}
	if err := s.conclude(ctx, at); err != nil {
		return err
	}
	// An earlier backup of this store has none of these rows, and must not quieten the alert.
	if s.known.Load().last != nil {
		if err := s.put(ctx, keyLast, &v1.RecordedBackup{}); err != nil {
			s.o.Logger.Warn("cannot forget the last backup, which is from before the restore", "err", err)
		}
	}
	s.o.Logger.Info("restored a backup", "backup", begin.GetId(), "rows", req.GetEnd().GetRows())
	if err := stream.Send(&v1.RestoreBackupResponse{MissingHistory: l.missingHistory()}); err != nil || !begin.GetHistoryFollows() {
		return err
	}
	return s.restoreHistory(stream, begin)
}

func (s *Service) hasStages() bool { return s.o.Level.Level() >= feature.Sixth }

// check refuses a backup that does not fit this store, and otherwise returns the state of the last restore.
func (s *Service) check(ctx context.Context, begin *v1.RestoreBackupRequest_Begin) (*v1.StoredRestore, error) {
	from := begin.GetSource()
	switch {
	case begin.GetId() == "" || len(begin.GetId()) > maxText || len(from.GetCluster()) > maxText || from.GetBucketCount() == 0,
		begin.GetFrozen() && from.GetTime().GetSeconds() <= 0:
		return nil, invalid("the first request must have the ID and the source of a backup")
	case begin.GetSequenceFloor() > MaxSequenceFloor:
		return nil, invalid("sequence_floor must be at most 2^62")
	case from.GetFeatureLevel() > uint32(feature.Newest):
		return nil, refused("the backup has feature level %d, and this node supports only %d; restore it with version %.100s or later", from.GetFeatureLevel(), feature.Newest, from.GetVersion())
	// Nodes know each other by this ID alone. One with the old data would bring back its buckets.
	case from.GetCluster() == s.o.Cluster && !strings.HasPrefix(s.o.Cluster, SinglePrefix):
		return nil, refused("the backup is of cluster %q, and so is this node; start new nodes with another cluster.id, which keeps out the nodes from before; see: switchyard cluster reinit --help", s.o.Cluster)
	case from.GetBucketCount() != s.o.Router.BucketCount() && !begin.GetAnyBucketCount():
		return nil, wrongBucketCount(from.GetBucketCount(), s.o.Router.BucketCount())
	}
	st, err := s.settled(ctx)
	if err != nil {
		return nil, err
	}
	if err := frontend.Require(s.o.Level, feature.Restores); err != nil {
		return nil, err
	}
	if err := frontend.Require(s.o.Level, feature.RestoreOptions); err != nil && begin.GetFrozen() {
		return nil, err
	}
	if err := frontend.Require(s.o.Level, feature.StagedRestores); err != nil && begin.GetHistoryFollows() {
		return nil, err
	}
	// Older nodes may still join a store of a lower level, and would misread the rows.
	if level := s.o.Level.Level(); from.GetFeatureLevel() > uint32(level) {
		return nil, refused("the backup has feature level %d, and this store only %d; first run: %s", from.GetFeatureLevel(), level, feature.FinishCommand)
	}
	if st.GetPhase() != v1.StoredRestore_PHASE_LOADING {
		_, err = s.checkEmpty(ctx)
	}
	return st, err
}

// settled returns the state of the last restore, after opening the store if that was all that remained.
func (s *Service) settled(ctx context.Context) (*v1.StoredRestore, error) {
	st, err := s.refresh(ctx, router.CallMR)
	if err != nil {
		return nil, err
	}
	if st.restore.GetPhase() != v1.StoredRestore_PHASE_OPENING {
		return st.restore, nil
	}
	return inPhase(st.restore, v1.StoredRestore_PHASE_UNSPECIFIED), s.open(ctx, st.restore)
}

// used returns the buckets that have rows, with the spaces of these.
func (s *Service) used(ctx context.Context) (map[shard.BucketID][]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	parts, err := s.o.Router.Map(ctx, router.Map{Mode: router.CallMR, Function: fnUsed})
	used := map[shard.BucketID][]byte{}
	for _, p := range parts {
		if len(p.Result) > 0 {
			used[p.Buckets[0]] = p.Result
		}
	}
	return used, err
}

// begin closes the store and makes sure that it has no rows. It returns the empty queues that it has removed for that.
func (s *Service) begin(ctx context.Context, at *v1.StoredRestore, id string) (_ *v1.StoredRestore, own []*v1.StoredQueue, err error) {
	if at.GetPhase() != v1.StoredRestore_PHASE_LOADING {
		var hasRows bool
		closing, err := s.takeOver(ctx, at, v1.StoredRestore_PHASE_CLOSING, id)
		if err == nil {
			own, hasRows, err = s.emptyQueues(ctx)
		}
		if err != nil {
			// A client has written since the first check, or a replica set is down. Whatever is in the store stays in service,
			// but one that was waiting for this restore stays closed.
			if closing != nil && (!s.empty.Load() || reason.Of(err) == reason.RestoreRefused) {
				_ = s.conclude(ctx, closing)
			}
			return nil, nil, err
		}
		at = inPhase(closing, v1.StoredRestore_PHASE_LOADING)
		if err := s.advance(ctx, closing, at); err != nil || !hasRows {
			return at, nil, err
		}
	}
	// The wipe is an attempt of its own, so that a late copy of one of its calls cannot delete new rows.
	if at, err = s.undo(ctx, at); err == nil {
		at, err = s.takeOver(ctx, at, v1.StoredRestore_PHASE_LOADING, id)
	}
	return at, own, err
}

// takeOver begins a new attempt, which ends all earlier ones, and closes the replica sets for it. It returns the attempt if that
// has been stored, even with an error.
func (s *Service) takeOver(ctx context.Context, from *v1.StoredRestore, phase v1.StoredRestore_Phase, id string) (*v1.StoredRestore, error) {
	// Two callers that begin from the same state must not both take the other's write for their own.
	at := &v1.StoredRestore{Attempt: from.GetAttempt() + 1 + uint64(rand.Uint32()), Phase: phase, Backup: id}
	if err := s.advance(ctx, from, at); err != nil {
		return nil, err
	}
	_, _ = s.refresh(ctx, router.CallMR) // so that this node refuses clients at once
	return at, s.setAll(ctx, at.GetAttempt(), false)
}

// undo deletes the rows of an unfinished restore.
func (s *Service) undo(ctx context.Context, from *v1.StoredRestore) (*v1.StoredRestore, error) {
	at, err := s.takeOver(ctx, from, from.GetPhase(), from.GetBackup())
	if err != nil || at.GetPhase() != v1.StoredRestore_PHASE_LOADING {
		return at, err
	}
	used, err := s.used(ctx)
	if err != nil {
		return nil, err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(callsAtOnce)
	for b, spaces := range used {
		g.Go(func() error {
			_, err := s.call(ctx, b, fnWipe, append(attemptArgs(at.GetAttempt()), spaces...))
			return err
		})
	}
	return at, g.Wait()
}

// conclude ends an attempt with the rows that the store has now.
func (s *Service) conclude(ctx context.Context, at *v1.StoredRestore) error {
	ctx = context.WithoutCancel(ctx)
	opening := inPhase(at, v1.StoredRestore_PHASE_OPENING)
	if err := s.advance(ctx, at, opening); err != nil {
		// If the write was repeated, another node may have acted on its first copy.
		if st, unread := s.read(ctx, router.CallMR); unread != nil || st.restoring() || st.restore.GetAttempt() != at.GetAttempt() {
			return err
		}
	}
	if err := s.open(ctx, opening); err != nil {
		return err
	}
	pace.Sleep(ctx, noticeTime)
	return nil
}

// open lets clients in. Any number of nodes may do that at once.
func (s *Service) open(ctx context.Context, at *v1.StoredRestore) error {
	if err := s.setAll(ctx, at.GetAttempt(), true); err != nil {
		return err
	}
	if err := s.advance(ctx, at, inPhase(at, v1.StoredRestore_PHASE_UNSPECIFIED)); err != nil {
		return err
	}
	_, _ = s.refresh(ctx, router.CallMR) // so that this node serves the next call
	return nil
}

// setAll closes or opens all replica sets of the store.
func (s *Service) setAll(ctx context.Context, attempt uint64, open bool) error {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	// This node may not have seen a replica set that is down, but the others know of it.
	var names, gone []string
	for _, set := range s.o.Router.Info(ctx).ReplicaSets {
		if len(set.Group) > 0 || len(set.Buckets) > 0 && set.Master != "" {
			names, gone = append(append(names, set.Name), set.Known...), append(gone, set.Gone...)
		}
	}
	if len(names) == 0 {
		return &shard.Error{Code: shard.UnreachableReplicaSet, Reason: "no node with data answers"}
	}
	slices.Sort(names)
	names = slices.DeleteFunc(slices.Compact(names), func(name string) bool { return slices.Contains(gone, name) })
	return each(names, func(name string) error {
		return s.o.Router.OnMaster(ctx, name, func(ctx context.Context, master v1.StorageServiceClient) error {
			_, err := master.SetRestore(ctx, &v1.SetRestoreRequest{Attempt: attempt, Open: open})
			return err
		})
	})
}

func inPhase(at *v1.StoredRestore, phase v1.StoredRestore_Phase) *v1.StoredRestore {
	return &v1.StoredRestore{Attempt: at.GetAttempt(), Phase: phase, Backup: at.GetBackup()}
}

func (s *Service) AbortRestore(ctx context.Context, _ *v1.AbortRestoreRequest) (*v1.AbortRestoreResponse, error) {
	at, err := s.settled(ctx)
	waiting := s.waiting()
	if err == nil && waiting {
		// An attempt that has ended is what tells all nodes to open.
		if err = frontend.Require(s.o.Level, feature.Restores); err == nil {
			at, err = s.takeOver(ctx, at, v1.StoredRestore_PHASE_CLOSING, "")
		}
	}
	if err != nil {
		return &v1.AbortRestoreResponse{}, admin.UserError(err)
	}
	if at.GetPhase() == v1.StoredRestore_PHASE_UNSPECIFIED {
		return s.abandonHistory(ctx)
	}
	if at, err = s.undo(ctx, at); err == nil {
		err = s.conclude(ctx, at)
	}
	if err == nil {
		// The attempt may have come as far as noting that history follows.
		_, err = s.abandonHistory(ctx)
	}
	return &v1.AbortRestoreResponse{Id: at.GetBackup(), WasWaiting: waiting}, admin.UserError(err)
}
