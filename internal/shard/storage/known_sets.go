package storage

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// The name of a removed replica set can be used again, and its former nodes may return at any time. Each use of a name
// therefore has a generation, counted from 0. Every replica set records the latest one of each name, including its own.

// maxReplicaSets limits the names that a replica set remembers, including those of removed ones.
const maxReplicaSets = 1000

// setStage is how far a generation has come.
type setStage int

const (
	setExpected setStage = iota // it may be added
	setSeen
	setRemoved
)

// setStages has the stored form of each stage.
var setStages = []string{setExpected: "expected", setSeen: "1", setRemoved: "removed"}

// setRecord is what is known about a name. It only ever advances. The zero value stands for an unused name.
type setRecord struct {
	generation uint64
	stage      setStage
}

func parseSetRecord(text string) setRecord {
	word, number, _ := strings.Cut(text, " ")
	// A record without a number is of the first generation.
	generation, _ := strconv.ParseUint(number, 10, 64)
	return setRecord{generation, max(setExpected, setStage(slices.Index(setStages, word)))}
}

func (r setRecord) String() string {
	if r.generation == 0 {
		return setStages[r.stage]
	}
	return setStages[r.stage] + " " + strconv.FormatUint(r.generation, 10)
}

func (r setRecord) before(other setRecord) bool {
	return cmp.Or(cmp.Compare(r.generation, other.generation), cmp.Compare(r.stage, other.stage)) < 0
}

// setRecords returns the records of all names.
func (s *Storage) setRecords() map[string]setRecord {
	s.metadata.mu.Lock()
	defer s.metadata.mu.Unlock()
	records := map[string]setRecord{}
	for name, text := range s.metadata.text {
		if set, ok := strings.CutPrefix(name, metaSet); ok {
			records[set] = parseSetRecord(text)
		}
	}
	return records
}

// Generation returns the generation of this replica set. It is not known until this member has applied the whole
// bootstrap, which after a restart may require a master.
func (s *Storage) Generation() (generation uint64, known bool) {
	// Both rows are read under one lock, because a repair may discard them at any moment.
	s.metadata.mu.Lock()
	defer s.metadata.mu.Unlock()
	return parseSetRecord(s.metadata.text[metaSet+s.opts.ReplicaSet]).generation, s.metadata.text[metaCluster] != ""
}

// Generations returns the latest generation of each name that was used more than once.
func (s *Storage) Generations() map[string]uint64 {
	generations := map[string]uint64{}
	for name, r := range s.setRecords() {
		if r.generation > 0 {
			generations[name] = r.generation
		}
	}
	return generations
}

// KnownReplicaSets returns the names of all replica sets that this one has seen and that were not
// removed, itself included, in order.
func (s *Storage) KnownReplicaSets() []string {
	names := append(s.replicaSets(setSeen), s.opts.ReplicaSet)
	slices.Sort(names)
	return slices.Compact(names)
}

// RemovedReplicaSets returns the names whose latest generation was removed, in order.
func (s *Storage) RemovedReplicaSets() []string { return s.replicaSets(setRemoved) }

// replicaSets returns, in order, the names whose latest generation is at a stage.
func (s *Storage) replicaSets(stage setStage) (names []string) {
	for name, r := range s.setRecords() {
		if r.stage == stage {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// ExpectReplicaSet records that a generation is about to be added, and that all earlier ones were removed.
func (s *Storage) ExpectReplicaSet(ctx context.Context, name string, generation uint64) error {
	// A replica set's own generation is fixed by its bootstrap.
	if name == s.opts.ReplicaSet {
		return errOwnSet(name)
	}
	return s.recordSet(ctx, name, setRecord{generation, setExpected})
}

// RememberReplicaSet records that a generation exists. It refuses one that was removed.
func (s *Storage) RememberReplicaSet(ctx context.Context, name string, generation uint64) error {
	seen := setRecord{generation, setSeen}
	if seen.before(s.setRecords()[name]) {
		// Its nodes may still be running and gossiping. That must not undo the removal.
		return &shard.Error{Code: shard.NoSuchReplicaSet, ReplicaSet: name, Reason: "it was removed from the store"}
	}
	return s.recordSet(ctx, name, seen)
}

// ForgetReplicaSet records that a generation was removed for good, even if it was not known here.
// The caller has made sure that it owns no bucket. No move that is known here may involve it.
func (s *Storage) ForgetReplicaSet(ctx context.Context, name string, generation uint64) error {
	if name == s.opts.ReplicaSet {
		return errOwnSet(name)
	}
	// Such a move could never be completed once the other side is forgotten.
	for b, row := range s.table.special() {
		if row.Peer == name && row.State != shard.Absent {
			return &shard.Error{Code: shard.TransferIsInProgress, Bucket: b, ReplicaSet: name, Reason: "a move from or to it has not finished"}
		}
	}
	return s.recordSet(ctx, name, setRecord{generation, setRemoved})
}

func errOwnSet(name string) error {
	return &shard.Error{Code: shard.NoSuchReplicaSet, ReplicaSet: name, Reason: "it is not another replica set"}
}

// recordSet advances the record of a name. It has no effect if the record is already further.
func (s *Storage) recordSet(ctx context.Context, name string, r setRecord) error {
	if name == "" || len(name) > maxNameLength {
		return &shard.Error{Code: shard.InvalidConfig, Reason: fmt.Sprintf("the name of a replica set must have 1 to %d bytes, not %d", maxNameLength, len(name))}
	}
	// The limit applies only to new names, so a known replica set can always be removed, and no removal is forgotten.
	if s.metadata.get(metaSet+name) == "" && len(s.setRecords()) >= maxReplicaSets {
		return &shard.Error{Code: shard.InvalidConfig, Reason: fmt.Sprintf("a store can have at most %d names of replica sets, including removed ones; reuse a name", maxReplicaSets)}
	}
	return s.setMetadata(ctx, metaSet+name, r.String())
}

// inheritSets records what a bootstrap says about all names, including this replica set's own generation.
func (s *Storage) inheritSets(ctx context.Context, req *v1.BootstrapStorageRequest) error {
	stages := map[string]setStage{}
	// A name that is in neither list belongs to an addition that was interrupted.
	for name := range req.GetGenerations() {
		stages[name] = setExpected
	}
	for _, name := range req.GetReplicaSets() {
		stages[name] = setSeen
	}
	// A name is in both lists if its removal has not reached every replica set.
	for _, name := range req.GetRemovedReplicaSets() {
		stages[name] = setRemoved
	}
	for name, stage := range stages {
		if err := s.recordSet(ctx, name, setRecord{req.GetGenerations()[name], stage}); err != nil {
			return err
		}
	}
	return nil
}
