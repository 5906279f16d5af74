package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// The rows of this package, which are in one bucket. They describe a store, so a restore leaves them out.
const (
	stateSpace        = keyspace.BackupState
	stateHash  uint32 = 0x626b7570

	keyLast    = 'l' // format | v1.RecordedBackup
	keyOrigin  = 'o' // format | v1.StoredOrigin
	keyRestore = 'r' // format | v1.StoredRestore
	keyStore   = 's' // format | the store's random ID, from its first backup or relay on
)

// state is what the rows say. Each may be missing.
type state struct {
	last    *v1.RecordedBackup
	restore *v1.StoredRestore
	store   string
	origin  *v1.StoredOrigin
}

func (st *state) restoring() bool {
	return st != nil && st.restore.GetPhase() != v1.StoredRestore_PHASE_UNSPECIFIED
}

// before reports whether the restore has come less far than in another state.
func (st *state) before(other *state) bool {
	a, b := st.restore.GetAttempt(), other.restore.GetAttempt()
	return a < b || a == b && st.restoring() && !other.restoring()
}

func (s *Service) stateBucket() shard.BucketID {
	return shard.BucketOf(stateHash, s.o.Router.BucketCount())
}

func (s *Service) read(ctx context.Context, mode router.Mode) (st *state, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	err = s.o.Router.View(ctx, s.stateBucket(), mode, func(v *storage.View) error {
		st = &state{}
		var bad error
		err := v.Scan(stateSpace, nil, nil, false, func(key, row []byte) bool {
			switch string(key) {
			case string(keyLast):
				st.last = &v1.RecordedBackup{}
				if bad = decode(row, st.last); st.last.GetId() == "" {
					st.last = nil
				}
			case string(keyOrigin):
				st.origin = &v1.StoredOrigin{}
				bad = decode(row, st.origin)
			case string(keyStore):
				st.store = string(row[min(1, len(row)):])
			case string(keyRestore):
				st.restore = &v1.StoredRestore{}
				bad = decode(row, st.restore)
			}
			return bad == nil
		})
		return errors.Join(err, bad)
	})
	return st, err
}

func decode(row []byte, m proto.Message) error {
	if len(row) == 0 || row[0] != format {
		return errors.New("the state of backups is damaged, or was written by a newer version")
	}
	return proto.Unmarshal(row[1:], m)
}

// put replaces a row.
func (s *Service) put(ctx context.Context, key byte, m proto.Message) error {
	args, err := proto.MarshalOptions{}.MarshalAppend([]byte{format, key}, m)
	if err == nil {
		_, err = s.call(ctx, s.stateBucket(), fnPut, args)
	}
	return err
}

// StoreID returns the ID of the store. Unless assign is set, it does not ask the store, and may return "".
func (s *Service) StoreID(ctx context.Context, assign bool) (string, error) {
	st := cmp.Or(s.known.Load(), &state{})
	if !assign {
		return st.store, nil
	}
	id, err := s.identify(ctx, st)
	return id, s.o.Queues.StoreError(err)
}

// identify returns the ID of the store, after giving it one if it can.
func (s *Service) identify(ctx context.Context, st *state) (string, error) {
	if st.store != "" || frontend.Require(s.o.Level, feature.Restores) != nil {
		return st.store, nil
	}
	id, err := s.call(ctx, s.stateBucket(), fnIdentify, fmt.Appendf([]byte{format}, "%08x", rand.Uint32()))
	return string(id), err
}

// advance stores a later state of the restore. It fails with errTakenOver if that does not follow from the stored one.
func (s *Service) advance(ctx context.Context, from, to *v1.StoredRestore) error {
	old, err := proto.Marshal(from)
	if err != nil {
		return err
	}
	args, err := proto.MarshalOptions{}.MarshalAppend(appendSized([]byte{format}, old), to)
	if err == nil {
		_, err = s.call(ctx, s.stateBucket(), fnAdvance, args)
	}
	return err
}

// call runs a function of this package, all of which may be repeated.
func (s *Service) call(ctx context.Context, b shard.BucketID, fn string, args []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	return s.o.Router.CallIdempotent(ctx, b, fn, args)
}
