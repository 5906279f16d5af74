package backup

import (
	"testing"

	"github.com/stretchr/testify/assert"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

func TestPlan_choosesTheCopyThatHasAllWrites(t *testing.T) {
	type copies = map[string]*v1.BeginCutResponse_Bucket
	in := func(state shard.State, transfer uint64) *v1.BeginCutResponse_Bucket {
		return &v1.BeginCutResponse_Bucket{Id: 2, State: uint32(state), Transfer: transfer}
	}
	for name, c := range map[string]struct {
		copies    copies
		want, err string
	}{
		"at rest":                            {copies{"b": in(shard.Pinned, 0)}, "b", ""},
		"being copied":                       {copies{"a": in(shard.Receiving, 1), "b": in(shard.Active, 1)}, "b", ""},
		"sealed":                             {copies{"a": in(shard.Receiving, 1), "b": in(shard.Sending, 1)}, "b", ""},
		"handed over":                        {copies{"a": in(shard.Receiving, 1), "b": in(shard.Sent, 1)}, "b", ""},
		"activated":                          {copies{"b": in(shard.Active, 1), "c": in(shard.Sent, 1)}, "b", ""},
		"handed over a second time":          {copies{"a": in(shard.Sent, 1), "b": in(shard.Sent, 2), "c": in(shard.Receiving, 2)}, "b", ""},
		"sent to one that does not answer":   {copies{"b": in(shard.Sent, 1)}, "", "no replica set with a master has bucket 2"},
		"sent on by one that doesn't answer": {copies{"b": in(shard.Sent, 1), "c": in(shard.Receiving, 2)}, "", "has bucket 2"},
		"two owners":                         {copies{"a": in(shard.Active, 0), "b": in(shard.Active, 0)}, "", "a and b both have it"},
	} {
		sets := map[string]*v1.BeginCutResponse{"z": {BucketCount: 4}}
		for _, id := range []uint32{1, 3, 4} {
			sets["z"].Buckets = append(sets["z"].Buckets, &v1.BeginCutResponse_Bucket{Id: id, State: uint32(shard.Active)})
		}
		for set, b := range c.copies {
			sets[set] = &v1.BeginCutResponse{BucketCount: 4, Buckets: []*v1.BeginCutResponse_Bucket{b}}
		}
		if spans, err := plan(sets); c.err != "" {
			assert.ErrorContains(t, err, c.err, name)
		} else {
			assert.Equal(t, []span{{"z", 1, 1}, {c.want, 2, 2}, {"z", 3, 4}}, spans, name)
		}
	}
}
