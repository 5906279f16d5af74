package storage

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// SpaceMetadata is "_facts", in bucket 0 only: what a replica set records about itself and about
// the others. A row is a name and a text. An empty text is stored as no row.
const SpaceMetadata = keyspace.Metadata

// Names of metadata.
const (
	metaCluster = "cluster_id"
	metaWeight  = "weight"
	metaLock    = "lock"
	metaSet     = "set/" // and the name of a replica set; see setRecord
	// "on" or "off", a space, and the number of the request; the highest number counts
	metaRebalance = "rebalance"
	// the id of the last recovered group that has dropped its stale buckets
	metaUnfenced = "unfenced"
	// the bucket_count of recovered data that has missed a doubling, until the recovery is complete
	metaSplitAlone = "split_alone"
	// twice the attempt of the last restore, plus one once it is over; the highest number counts
	metaRestore = "restore"
)

// The longest name and text of metadata, in bytes.
const (
	maxMetadataName = 2 * maxNameLength
	maxMetadataText = 4 * maxNameLength
)

// defaultWeight is the weight of a replica set for which none was set.
const defaultWeight = 1.0

// metadata are the rows of SpaceMetadata in memory.
type metadata struct {
	mu   sync.Mutex
	text map[string]string
	sum  uint64 // of the hashes of all rows; see MetadataSum
	// restore is the attempt for which the replica set is closed, or 0. Every write looks at it.
	restore atomic.Uint64
}

func metadataHash(name, text string) uint64 { return rowHash([]byte(name), []byte(text)) }

func (f *metadata) get(name string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.text[name]
}

func (f *metadata) set(name, text string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	// The checksum is a plain sum, so it can be updated in place and does not depend on the order of changes.
	if old := f.text[name]; old != "" {
		f.sum -= metadataHash(name, old)
	}
	if text == "" {
		delete(f.text, name)
	} else {
		f.text[name] = text
		f.sum += metadataHash(name, text)
	}
	f.restore.Store(closedFor(f.text[metaRestore]))
}

func (f *metadata) read(r engine.Reader) error {
	// The scan fills a new map, so that readers do not wait for the disk.
	all := map[string]string{}
	x := rows{r: r}
	err := x.Scan(SpaceMetadata, nil, nil, false, func(key, value []byte) bool {
		all[string(key)] = string(value)
		return true
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	f.text, f.sum = all, 0
	f.restore.Store(closedFor(all[metaRestore]))
	for name, text := range all {
		f.sum += metadataHash(name, text)
	}
	return err
}

// applyMetadata sets the text of one name. Arguments: name, text.
func (s *Storage) applyMetadata(tx *Tx, args []byte) error {
	in := decoder{b: args}
	name, text := string(in.text()), string(in.text())
	if in.bad || len(in.b) > 0 || name == "" || len(name) > maxMetadataName || len(text) > maxMetadataText {
		return errUnreadable
	}
	// The cluster id is set once. Changing it would let rows of one cluster into another.
	if old := s.metadata.get(name); name == metaCluster && old != "" && old != text {
		return &shard.Error{Code: shard.NonEmpty, ReplicaSet: s.opts.ReplicaSet, Reason: fmt.Sprintf("it belongs to cluster %s, not to %s", old, text)}
	}
	if name == metaRebalance {
		_, old := parseRebalance(s.metadata.get(name))
		if _, v := parseRebalance(text); v <= old {
			return nil // a newer request has been here
		}
	}
	if name == metaPlacement && parsePlacement(text).GetVersion() <= s.Placement().GetVersion() {
		return nil
	}
	if name == metaRestore && restoreStep(text) <= restoreStep(s.metadata.get(name)) {
		return nil
	}
	// Requests may be repeated or arrive late, and must neither undo a removal nor remove a later generation.
	if strings.HasPrefix(name, metaSet) && text != "" && parseSetRecord(text).before(parseSetRecord(s.metadata.get(name))) {
		return nil
	}
	var err error
	if text == "" {
		err = tx.Delete(SpaceMetadata, []byte(name))
	} else {
		err = tx.Put(SpaceMetadata, 0, []byte(name), []byte(text))
	}
	if err == nil {
		err = tx.tx.Flush()
	}
	if err == nil {
		s.metadata.set(name, text)
		// Watchers of the buckets also report MetadataSum, so this wakes them.
		s.table.mu.Lock()
		s.table.tellLocked()
		s.table.mu.Unlock()
	}
	return err
}

func (s *Storage) setMetadata(ctx context.Context, name, text string) error {
	_, err := s.system(ctx, fnMetadata, appendText(appendText(nil, name), text))
	return err
}

// ClusterID returns the id of the cluster to which the replica set belongs, or "" before it was
// bootstrapped.
func (s *Storage) ClusterID() string { return s.metadata.get(metaCluster) }

// Weight returns the weight of the replica set: its share of the buckets, relative to the others.
func (s *Storage) Weight() float64 {
	if w, err := strconv.ParseFloat(s.metadata.get(metaWeight), 64); err == nil {
		return w
	}
	return defaultWeight
}

// SetWeight sets the weight. 0 drains the replica set; a negative one is INVALID_CFG.
func (s *Storage) SetWeight(ctx context.Context, weight float64) error {
	if !validWeight(weight) {
		return s.badWeight(weight)
	}
	return s.setMetadata(ctx, metaWeight, strconv.FormatFloat(weight, 'g', -1, 64))
}

func validWeight(weight float64) bool { return weight >= 0 && !math.IsInf(weight, 0) }

func (s *Storage) badWeight(weight float64) error {
	return &shard.Error{Code: shard.InvalidConfig, ReplicaSet: s.opts.ReplicaSet, Reason: fmt.Sprintf("the weight is %v; it must be a number of at least 0", weight)}
}

// Locked reports whether the replica set is locked. A locked one neither sends nor
// receives buckets.
func (s *Storage) Locked() bool { return s.metadata.get(metaLock) != "" }

// SetLock locks or unlocks the replica set.
func (s *Storage) SetLock(ctx context.Context, locked bool) error {
	text := ""
	if locked {
		text = "1"
	}
	return s.setMetadata(ctx, metaLock, text)
}

// Rebalancing reports whether buckets are to be rebalanced as far as this replica set knows, and
// the number of the request that said so; true and 0 if there was none. Among the replica sets of a
// cluster, the highest number counts.
func (s *Storage) Rebalancing() (on bool, version uint64) {
	return parseRebalance(s.metadata.get(metaRebalance))
}

func parseRebalance(text string) (on bool, version uint64) {
	word, number, _ := strings.Cut(text, " ")
	version, _ = strconv.ParseUint(number, 10, 64) // 0 if there was no request yet
	return word != "off", version
}

// SetRebalancing records whether buckets are to be rebalanced. It has no effect if a request
// with the same or a higher number has been here. version 0 stands for a number higher than all
// known ones.
func (s *Storage) SetRebalancing(ctx context.Context, on bool, version uint64) error {
	if version == 0 {
		_, old := s.Rebalancing()
		// The time makes the number higher than those of requests that other replica sets have seen
		// and this one has not.
		version = max(old+1, uint64(time.Now().UnixMilli()))
	}
	word := "off"
	if on {
		word = "on"
	}
	return s.setMetadata(ctx, metaRebalance, word+" "+strconv.FormatUint(version, 10))
}

// MetadataSum is a checksum of what a rebalancer should know about this replica set besides its
// buckets: the metadata, and how many buckets are pinned. It changes whenever any of that does.
func (s *Storage) MetadataSum() uint64 {
	s.metadata.mu.Lock()
	sum := s.metadata.sum
	s.metadata.mu.Unlock()
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	// The factor spreads the number of pinned buckets over all bits, so that it cannot easily
	// offset a change in the metadata.
	return sum + uint64(s.table.count[shard.Pinned])*0x9e3779b97f4a7c15
}

// BootstrapReplicaSet makes a replica set part of a cluster: with its share of the buckets when the
// cluster is created, or without any when it joins later. If members are given, it first forms a
// group of them, led by this one. After an interruption it continues when it is called again with
// the same request. Once it is complete, it returns NON_EMPTY.
func (s *Storage) BootstrapReplicaSet(ctx context.Context, req *v1.BootstrapStorageRequest) error {
	bad := func(format string, args ...any) error {
		return &shard.Error{Code: shard.InvalidConfig, ReplicaSet: s.opts.ReplicaSet, Reason: fmt.Sprintf(format, args...)}
	}
	switch {
	case req.GetReplicaSet() != s.opts.ReplicaSet:
		return bad("this is replica set %s, not %s", s.opts.ReplicaSet, req.GetReplicaSet())
	case req.GetBucketCount() != s.opts.BucketCount:
		return bad("bucket_count is %d here, not %d", s.opts.BucketCount, req.GetBucketCount())
	case req.GetClusterId() == "" || len(req.GetClusterId()) > maxNameLength:
		return bad("the cluster ID must have 1 to %d bytes", maxNameLength)
	case !validWeight(req.GetWeight()):
		return s.badWeight(req.GetWeight())
	case !s.haveRanges(req.GetBuckets()):
		return bad("buckets are numbered 1 to %d", s.opts.BucketCount)
	case s.ClusterID() != "":
		return &shard.Error{Code: shard.NonEmpty, ReplicaSet: s.opts.ReplicaSet, Reason: "it belongs to cluster " + s.ClusterID()}
	}
	// From here on each step can be repeated, because the process may stop after any of them.
	if err := s.makeGroup(ctx, req.GetMembers()); err != nil {
		return err
	}
	// A new replica set inherits all removals before it can get buckets, because it may outlive those that saw them.
	if err := s.inheritSets(ctx, req); err != nil {
		return err
	}
	// A weight of 0 in the request means that none was given. Drained stands for a real 0.
	if w := req.GetWeight(); w != 0 || req.GetDrained() {
		if req.GetDrained() {
			w = 0
		}
		if err := s.SetWeight(ctx, w); err != nil {
			return err
		}
	}
	// The rule comes before the buckets, so that no partition starts out on the wrong node.
	if err := s.beginPlacement(ctx, req.GetPlacement()); err != nil {
		return err
	}
	if err := s.makeBuckets(ctx, req.GetBuckets()); err != nil {
		return err
	}
	// The cluster id comes last, because it marks the bootstrap as complete.
	return s.setMetadata(ctx, metaCluster, req.GetClusterId())
}

// haveRanges reports whether all buckets of the ranges exist.
func (s *Storage) haveRanges(ranges []*v1.BucketRange) bool {
	for _, r := range ranges {
		if r.GetFirst() < 1 || r.GetLast() < r.GetFirst() || r.GetLast() > s.opts.BucketCount {
			return false
		}
	}
	return true
}

// makeGroup forms a group of the members, beginning with this one.
func (s *Storage) makeGroup(ctx context.Context, members []*v1.StorageMember) error {
	if len(members) == 0 {
		return nil
	}
	list := make([]engine.Member, len(members))
	for i, m := range members {
		list[i] = engine.Member{ID: m.GetId(), Address: m.GetAddress(), Voter: m.GetVoter()}
	}
	return s.eng.Bootstrap(ctx, list)
}

// makeBuckets creates the buckets of the ranges. It does nothing if exactly these are here.
func (s *Storage) makeBuckets(ctx context.Context, ranges []*v1.BucketRange) error {
	wanted := make([]bool, s.opts.BucketCount+1)
	var args []byte
	for _, r := range ranges {
		first, last := shard.BucketID(r.GetFirst()), shard.BucketID(r.GetLast())
		args = appendRange(args, first, last, shard.Active)
		for b := first; b <= last && s.table.has(b); b++ {
			wanted[b] = true
		}
	}
	if s.BucketCounts()[shard.Absent] == int(s.opts.BucketCount) {
		if len(args) == 0 {
			return nil
		}
		_, err := s.system(ctx, fnBootstrap, args)
		return err
	}
	// An earlier attempt may have created the buckets. If others are here, this replica set belongs
	// to another store, or to an older one.
	for b := shard.BucketID(1); s.table.has(b); b++ {
		if (s.table.load(b).state() != shard.Absent) != wanted[b] {
			return &shard.Error{Code: shard.NonEmpty, Bucket: b, ReplicaSet: s.opts.ReplicaSet}
		}
	}
	return nil
}
