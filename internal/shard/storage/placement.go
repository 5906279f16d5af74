package storage

import (
	"context"
	"encoding/hex"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// metaPlacement is the name of a v1.PlacementRule in the metadata, where it is kept in hexadecimal.
const metaPlacement = "placement"

// Placement returns the rule for the partitions in this replica set, or nil if it has none.
func (s *Storage) Placement() *v1.PlacementRule { return parsePlacement(s.metadata.get(metaPlacement)) }

func parsePlacement(text string) *v1.PlacementRule {
	rule := new(v1.PlacementRule)
	if b, err := hex.DecodeString(text); err != nil || len(b) == 0 || proto.Unmarshal(b, rule) != nil {
		return nil
	}
	return rule
}

// RecordPlacement stores a rule. It has no effect if one with the same or a higher version is here.
func (s *Storage) RecordPlacement(ctx context.Context, rule *v1.PlacementRule) error {
	b, err := proto.Marshal(rule)
	switch {
	case err != nil, rule.GetVersion() == 0, rule.GetFromPercent() > 100, hex.EncodedLen(len(b)) > maxMetadataText:
		return &shard.Error{Code: shard.InvalidArguments, ReplicaSet: s.opts.ReplicaSet, Reason: "the placement rule is missing or invalid", Err: err}
	case s.Level() < feature.Fourth:
		return &shard.Error{Code: shard.InvalidConfig, ReplicaSet: s.opts.ReplicaSet, Reason: "a placement rule needs feature level 4"}
	}
	return s.setMetadata(ctx, metaPlacement, hex.EncodeToString(b))
}

// beginPlacement stores the first rule of a new replica set, if there is one. The level keeps out nodes that would ignore it.
func (s *Storage) beginPlacement(ctx context.Context, rule *v1.PlacementRule) error {
	if rule == nil {
		return nil
	}
	if err := s.RaiseLevel(ctx, feature.Fourth); err != nil {
		return err
	}
	return s.RecordPlacement(ctx, rule)
}
