package backup

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/cluster/admin"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// readEvery is how often a node reads the state, and readEveryRestoring the same while it refuses clients.
	readEvery, readEveryRestoring = time.Second, 100 * time.Millisecond
	// callTime bounds a step that asks the store.
	callTime = 30 * time.Second
	// maxText limits the texts that callers store.
	maxText = 1024
)

// Options of New. All are required.
type Options struct {
	Router *router.Router
	Queues *fanout.Queues
	// Cluster names the store; see v1.BackupSource.
	Cluster string
	Level   *feature.Gate
	// Migrating returns an error while rows of an earlier release are being migrated.
	Migrating func() error
	// Restored is called when the store has rows that no node has written.
	Restored func()
	// Clock dates backups and restores; nil for the machine's.
	Clock  *clustertime.Clock
	Logger *slog.Logger
}

// Service implements v1.BackupServiceServer and prometheus.Collector. It is safe for concurrent use.
type Service struct {
	v1.UnimplementedBackupServiceServer

	o       Options
	reading sync.Mutex
	known   atomic.Pointer[state] // nil until the store has answered
	// empty is set by Wait, until the store has been seen to have rows. seenEmpty says that all buckets have answered that they have none.
	empty, seenEmpty atomic.Bool
	// unstored is the last backup, while the feature level is too low for its row.
	unstored atomic.Pointer[v1.RecordedBackup]

	alive     context.Context
	stop      context.CancelFunc
	following sync.WaitGroup
}

// New returns a service that follows the state in the store until Stop is called.
func New(o Options) *Service {
	ctx, stop := context.WithCancel(context.Background())
	s := &Service{o: o, alive: ctx, stop: stop}
	s.following.Go(func() { s.follow(ctx) })
	return s
}

// Stop ends the background work.
func (s *Service) Stop() {
	s.stop()
	s.following.Wait()
}

// Ready returns an error during a restore, and while the node waits for one.
func (s *Service) Ready() error {
	if s.AwaitsRestore() {
		return errWaiting
	}
	if s.waiting() {
		return errUnread
	}
	if s.known.Load().restoring() {
		return storage.ErrRestoring
	}
	return nil
}

func (s *Service) follow(ctx context.Context) {
	for ctx.Err() == nil {
		st, err := s.refresh(ctx, s.o.Router.Polling(s.stateBucket(), router.CallRO))
		// The node that decided may have stopped since.
		if err == nil && st.restore.GetPhase() == v1.StoredRestore_PHASE_OPENING {
			err = s.open(ctx, st.restore)
		}
		if err == nil {
			err = s.storeLast(ctx, st)
		}
		if err != nil {
			s.o.Logger.Debug("cannot follow the state of backups", "err", err)
		}
		if known := s.known.Load(); known == nil || known.restoring() {
			pace.Sleep(ctx, readEveryRestoring)
		} else {
			pace.Sleep(ctx, cadence.Until(readEvery))
		}
	}
}

// refresh reads the state, and acts on it in this node.
func (s *Service) refresh(ctx context.Context, mode router.Mode) (*state, error) {
	st, err := s.read(ctx, mode)
	if err != nil {
		return nil, err
	}
	s.reading.Lock()
	defer s.reading.Unlock()
	was := s.known.Load()
	if was != nil && st.before(was) {
		return st, nil
	}
	// A short restore may begin and end between two reads.
	if !st.restoring() && st.restore.GetAttempt() != 0 && (was == nil || was.before(st)) {
		s.o.Queues.StoreRestored(st.origin.GetSequenceBase())
		s.o.Restored()
	}
	s.known.Store(st)
	return st, nil
}

func (s *Service) DescribeBackups(ctx context.Context, _ *v1.DescribeBackupsRequest) (*v1.DescribeBackupsResponse, error) {
	st, err := s.refresh(ctx, router.CallMR)
	if err != nil {
		return nil, admin.UserError(err)
	}
	resp := &v1.DescribeBackupsResponse{Last: cmp.Or(st.last, s.unstored.Load())}
	if st.restoring() {
		resp.Restoring = st.restore.GetBackup()
	} else {
		resp.MissingHistory = st.origin.GetMissingHistory()
	}
	return resp, nil
}

func (s *Service) RecordBackup(ctx context.Context, req *v1.RecordBackupRequest) (*v1.RecordBackupResponse, error) {
	b := req.GetBackup()
	if b.GetId() == "" || len(b.GetId()) > maxText || len(b.GetLocation()) > maxText || len(b.GetUnrestored()) > maxText || !b.GetTime().IsValid() {
		return nil, invalid("a backup needs a time, and an ID and a location of at most %d bytes", maxText)
	}
	if s.o.Level.Level() < feature.Fourth {
		b.Unrestored = ""
	}
	if !s.records() {
		s.unstored.Store(b)
		return &v1.RecordBackupResponse{}, nil
	}
	// The latest call counts, not the latest time, which a wrong clock could have put far ahead.
	if err := s.put(ctx, keyLast, b); err != nil {
		return nil, admin.UserError(err)
	}
	_, _ = s.refresh(ctx, router.CallMR) // so that this node's metrics have it at once
	return &v1.RecordBackupResponse{}, nil
}

// records reports whether the store can record backups.
func (s *Service) records() bool { return frontend.Require(s.o.Level, feature.Restores) == nil }

// storeLast records a backup that was made before the store could.
func (s *Service) storeLast(ctx context.Context, st *state) error {
	switch b := s.unstored.Load(); {
	case b == nil || !s.records():
	case st.last == nil || st.last.GetTime().AsTime().Before(b.GetTime().AsTime()):
		return s.put(ctx, keyLast, b)
	default:
		s.unstored.Store(nil)
	}
	return nil
}

// Last returns the last backup, which is nil if there was none, unless the node cannot know. It does not ask the store.
func (s *Service) Last() (last *v1.RecordedBackup, known bool) {
	st := s.known.Load()
	if st == nil {
		return nil, false
	}
	last = cmp.Or(st.last, s.unstored.Load())
	return last, last != nil || s.records()
}

func invalid(format string, args ...any) error {
	return reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, format, args...)
}

var (
	lastTime = prometheus.NewDesc("switchyard_backup_last_success_timestamp_seconds",
		"Time of the rows in the last backup that was stored, or 0 if there was none. Absent while the node cannot know.", nil, nil)
	lastBytes      = prometheus.NewDesc("switchyard_backup_last_size_bytes", "Size of the rows in the last backup that was stored.", nil, nil)
	historyMissing = prometheus.NewDesc("switchyard_restore_history_missing",
		"1 while a restore has yet to bring back the payloads of kept tasks, and otherwise 0.", nil, nil)
)

func (s *Service) Describe(ch chan<- *prometheus.Desc) {
	ch <- lastTime
	ch <- lastBytes
	ch <- historyMissing
}

func (s *Service) Collect(ch chan<- prometheus.Metric) {
	ch <- prometheus.MustNewConstMetric(historyMissing, prometheus.GaugeValue, float64(min(len(s.missingHistory()), 1)))
	if last, known := s.Last(); known {
		ch <- prometheus.MustNewConstMetric(lastTime, prometheus.GaugeValue, float64(last.GetTime().GetSeconds()))
		ch <- prometheus.MustNewConstMetric(lastBytes, prometheus.GaugeValue, float64(last.GetBytes()))
	}
}
