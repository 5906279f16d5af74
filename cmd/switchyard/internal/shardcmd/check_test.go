package shardcmd

import (
	"strings"
	"testing"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestViewFinding_theRepairNamesAllBuckets(t *testing.T) {
	f := &v1.StoreFinding{Repair: "drop them: switchyard shard force-drop BUCKETS s2"}
	for b := uint32(1); b <= 1000; b += 3 {
		f.Buckets = append(f.Buckets, &v1.BucketSpan{First: b, Last: b + 1})
	}
	v := viewFinding(f)
	if !strings.HasSuffix(v.Repair, "force-drop "+v.Buckets+" s2") || !strings.HasSuffix(v.Buckets, ",997-998,1000-1001") {
		t.Errorf("it cannot be run: %s", v.Repair)
	}
}
