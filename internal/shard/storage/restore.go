package storage

import (
	"context"
	"strconv"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// While a backup is restored, a replica set is closed: only the functions of RegisterRestore can write. So nothing acts on
// rows that are incomplete, whatever the nodes know about the restore.

// ErrRestoring refuses what has to wait for the end of a restore.
var ErrRestoring error = reason.New(codes.Unavailable, reason.NotReady, nil,
	"a backup is being restored; if \"switchyard restore\" is no longer running, run it again, or give up with: switchyard restore --abort")

func restoreStep(text string) uint64 {
	step, _ := strconv.ParseUint(text, 10, 64) // 0 if there was no restore
	return step
}

// closedFor returns the attempt for which the metadata closes the replica set, or 0.
func closedFor(text string) uint64 {
	if step := restoreStep(text); step%2 == 0 {
		return step / 2
	}
	return 0
}

// SetRestore closes the replica set for an attempt to restore a backup, or opens it afterwards. A request that is
// repeated or late has no effect.
func (s *Storage) SetRestore(ctx context.Context, attempt uint64, open bool) error {
	// An earlier program would store the row and go on applying writes.
	if s.Level() < feature.ExtensibleRows {
		return &shard.Error{Code: shard.MasterNotSynced, ReplicaSet: s.opts.ReplicaSet, Reason: "it has not reached the feature level for restores"}
	}
	step := 2 * attempt
	if open {
		step++
	}
	return s.setMetadata(ctx, metaRestore, strconv.FormatUint(step, 10))
}

// RestoreOf returns the attempt for which the replica set of a transaction is closed, or 0 if it is open.
func RestoreOf(tx *Tx) uint64 { return tx.restore }

// SpacesOf returns the spaces in which the bucket of a view has rows.
func SpacesOf(v *View) (spaces []Space, err error) {
	end := appendEnd(nil, v.bucket, 0xff, nil)
	for from := appendKey(nil, v.bucket, 0, nil); from != nil && err == nil; {
		begin := from
		from = nil
		err = v.r.Scan(begin, end, false, func(key, _ []byte) bool {
			space := Space(key[prefixLen-1])
			if spaces = append(spaces, space); space < 0xff {
				from = appendKey(nil, v.bucket, space+1, nil)
			}
			return false
		})
	}
	return spaces, err
}
