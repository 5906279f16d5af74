package shardcmd

import (
	"testing"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestDistinctBuckets_countsOverlapsOnce(t *testing.T) {
	spans := []*v1.BucketSpan{{First: 20, Last: 20}, {First: 1, Last: 8}, {First: 2, Last: 3}, {First: 8, Last: 10}}
	if got := distinctBuckets(spans); got != 11 {
		t.Errorf("got %d buckets, want 11", got)
	}
}
