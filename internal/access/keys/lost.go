package keys

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// markSpace has the marks, which tell keys that were revoked from keys that were lost.
const markSpace = keyspace.APIKeyMarks

const (
	markRevoked = 'r'
	markLost    = 'l'
	markBytes   = 1 + 8
)

// marks are times in Unix nanoseconds, or 0. Mere flags would not do, because a backup can bring back an old one.
type marks struct {
	revoked int64 // All keys that were created until then have been revoked together.
	lost    int64 // A key that was created then has vanished.
}

// nobody is an expired entry, which keeps a directory closed and lets no one in.
var nobody = access.Entry{Expires: time.Unix(0, 0)}

func markArgs(kind byte, at int64) []byte {
	return binary.BigEndian.AppendUint64([]byte{version, kind}, uint64(at))
}

// mark sets a mark, and with markRevoked removes all keys. Its arguments are version | kind | time.
func mark(tx *storage.Tx, args []byte) ([]byte, error) {
	if len(args) != 1+markBytes {
		return nil, errors.New("access: the arguments have a wrong length")
	}
	if args[1] == markRevoked {
		if _, err := revoke(tx, args[:1]); err != nil {
			return nil, err
		}
	}
	return nil, tx.Put(markSpace, hash, args[1:2], append([]byte{version}, args[2:]...))
}

func readMarks(v *storage.View) (marks, error) {
	at := map[string]int64{}
	err := v.Scan(markSpace, nil, nil, false, func(kind, row []byte) bool {
		if len(row) == markBytes && row[0] == version {
			at[string(kind)] = int64(binary.BigEndian.Uint64(row[1:]))
		}
		return true
	})
	return marks{revoked: at[string(markRevoked)], lost: at[string(markLost)]}, err
}

// newest returns when the newest key was created that the node or the marks know of, or 0.
func (m marks) newest(known []access.Entry) int64 {
	at := m.lost
	for _, e := range known {
		at = max(at, e.Created.UnixNano())
	}
	return at
}

// revokeAll removes all keys in a way that lets the nodes open.
func (s *Service) revokeAll(ctx context.Context) error {
	if err := s.Read(ctx); err != nil {
		return userError(err)
	}
	s.mu.Lock()
	// The node that created a key may have a clock that is ahead.
	at := max(s.opts.Clock.Now().UnixNano(), s.marks.newest(s.entries))
	s.mu.Unlock()
	return s.write(ctx, fnMark, markArgs(markRevoked, at))
}

// stayClosed keeps the known keys in use although the store has lost them. It does not write them
// back, because this node may have missed a revocation. The caller holds s.mu.
func (s *Service) stayClosed(ctx context.Context) {
	if !s.lost {
		s.opts.Logger.Error("the API keys are missing from the store but were not revoked; this node accepts only the cached ones; "+
			"with one of them or access.root_key_file, create new keys, starting with: switchyard access key add NAME --can admin",
			"bucket", s.bucket(), "remembered", len(s.entries))
	}
	s.lost = true
	s.publish()
	if s.marks.lost <= s.marks.revoked {
		// The mark closes the nodes that remember nothing.
		if err := s.call(ctx, fnMark, markArgs(markLost, s.marks.newest(s.entries))); err != nil {
			s.opts.Logger.Debug("cannot record the loss of the API keys; will retry", "err", err)
		}
	}
}
