package store

import (
	"fmt"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

func TestMapProgress_goesOnWithWhatIsLeftAfterADoubling(t *testing.T) {
	key := ShardingKey{hash: 6, made: true} // bucket 3 of 4, and 7 of 8
	for want, targets := range map[string][]target{"[2 3 6 7]": nil, "[2 6 7]": {{bucket: 1}, {bucket: 2}, {key: &key}}} {
		p := mapProgress{targets: targets, failed: map[shard.BucketID]error{}}
		_, _, _ = p.next(4)
		old := &shard.Error{Code: shard.InvalidConfig}
		again := p.record(4, nil, &router.MapError{Failed: map[shard.BucketID]error{1: &shard.Error{Code: shard.OutcomeUnknown, Err: old}, 2: old, 3: old}})
		if got, _, err := p.next(8); !outdated(again) || err != nil || fmt.Sprint(got) != want {
			t.Errorf("%v, %v, %v; want %s", again, got, err, want)
		}
	}
}

func TestRequestRetention_isThatOfTheStorage(t *testing.T) {
	if RequestRetention != storage.RequestRetention {
		t.Errorf("%v and %v", RequestRetention, storage.RequestRetention)
	}
}

func TestTextKey_hashesTheText(t *testing.T) {
	if hash, err := TextKey(123456789).Hash(); err != nil || hash != 486108540 {
		t.Errorf("%d, %v", hash, err)
	}
}
