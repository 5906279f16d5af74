package storage

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// Differences between members are recorded in the metadata of the replica set. It is not enough
// that the master knows them, because it may be the one that is wrong and leave service at once.
// Each master reports them, and removes them when the members have the same rows again.

// metaDiffers is the prefix of the names under which differences are recorded. It is followed by
// the member that is wrong, a zero byte, and the key at which the part of the rows begins. The text
// is for the operator.
const metaDiffers = "differs/"

// maxDifferences limits the recorded differences. Those are enough to see that it is not a
// single row.
const maxDifferences = maxAlerts

// difference is a part of the rows in which members differ.
type difference struct {
	// member is the one that is wrong, or empty if that cannot be decided.
	member string
	// from is the engine's key at which the part begins, shortened if it is long.
	from string
	text string
}

func newDifference(from []byte, d *v1.RowDifference) difference {
	who, then := "the members have different rows, and it is not known which one is wrong", "; see docs/recovery.md"
	if d.GetMember() != "" {
		who, then = "member "+d.GetMember()+" has wrong rows", "; it leaves service and is rebuilt from the others"
	}
	// The difference is stored as metadata, whose size is limited. A truncated key sorts earlier, so a comparison that
	// resumes there skips nothing.
	room := maxMetadataName - len(metaDiffers) - len(d.GetMember()) - 1
	what := fmt.Sprintf("%s, in bucket %d: %s", who, d.GetBucket(), d.GetText())
	return difference{
		member: d.GetMember(), from: string(from[:min(len(from), room)]),
		// Truncation can split a character, and protobuf rejects invalid UTF-8. The advice is never cut off.
		text: strings.ToValidUTF8(what[:min(len(what), maxMetadataText-len(then))], "") + then,
	}
}

func (d difference) metadataName() string { return metaDiffers + d.member + "\x00" + d.from }

// within reports whether the part begins between two keys. An empty from is the beginning, and an
// empty to the end.
func (d difference) within(from, to []byte) bool {
	return d.from >= string(from) && (len(to) == 0 || d.from < string(to))
}

// differences returns the recorded differences, in the order of the rows.
func (s *Storage) differences() (out []difference) {
	s.metadata.mu.Lock()
	for name, text := range s.metadata.text {
		if rest, ok := strings.CutPrefix(name, metaDiffers); ok {
			member, from, _ := strings.Cut(rest, "\x00")
			out = append(out, difference{member, from, text})
		}
	}
	s.metadata.mu.Unlock()
	slices.SortFunc(out, func(a, b difference) int {
		return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.member, b.member))
	})
	return out
}

// noteDifferences records what a comparison of the rows from a key on has found, and removes what
// is no longer true.
func (s *Storage) noteDifferences(ctx context.Context, from []byte, resp *v1.CompareRowsResponse) error {
	noted := map[string]difference{}
	for _, d := range s.differences() {
		noted[d.metadataName()] = d
	}
	found := map[string]bool{}
	for _, d := range resp.GetDifferences() {
		one := newDifference(from, d)
		found[one.metadataName()] = true
		// A known difference is found again every few seconds, and must not fill the log.
		if _, known := noted[one.metadataName()]; known || len(noted) >= maxDifferences {
			continue
		}
		s.opts.Logger.Error("members have different rows", "replica_set", s.opts.ReplicaSet, "bucket", d.GetBucket(), "wrong_member", d.GetMember(), "what", d.GetText())
		if err := s.setMetadata(ctx, one.metadataName(), one.text); err != nil {
			return err
		}
		noted[one.metadataName()] = one
	}
	for _, name := range slices.Sorted(maps.Keys(noted)) {
		d := noted[name]
		// A member that has not replied cannot be cleared. If it is unknown who is wrong, it may be
		// any member, so all of them must have replied.
		answered := len(resp.GetMissing()) == 0 || d.member != "" && !slices.Contains(resp.GetMissing(), d.member)
		if found[name] || !answered || !d.within(from, resp.GetNext()) {
			continue
		}
		if err := s.setMetadata(ctx, name, ""); err != nil {
			return err
		}
		s.opts.Logger.Info("members have the same rows again", "replica_set", s.opts.ReplicaSet, "was", d.text)
	}
	return nil
}

// differenceAlerts returns the recorded differences as alerts.
func (s *Storage) differenceAlerts() (out []*v1.StorageAlert) {
	for _, d := range s.differences() {
		out = append(out, &v1.StorageAlert{Level: alertRed, Code: int32(shard.BucketIsCorrupted), Text: d.text})
	}
	return out
}
