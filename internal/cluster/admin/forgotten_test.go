package admin

import (
	"errors"
	"strings"
	"testing"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

func TestCheck_neverAdvisesToRemoveWhatTheOthersForgot(t *testing.T) {
	for name, seen := range map[string][]router.MemberInfo{
		"its node is still known": {{Member: router.Member{ID: "a"}, State: engine.Master}, {Member: router.Member{ID: "b"}, Err: errors.New("gone")}},
		"its node is forgotten":   {{Member: router.Member{ID: "a"}, State: engine.Master}},
	} {
		found := new(check).members(router.Info{ReplicaSets: []router.ReplicaSetInfo{{
			Name: "s1", ClusterID: "c", Master: "a", Members: seen, Forgotten: []string{"b"}, Group: []*v1.StorageMember{{Id: "a"}, {Id: "b"}},
		}}})
		if len(found) != 1 || found[0].GetKind() != kindForgotten || found[0].GetMember() != "b" || strings.Contains(found[0].GetRepair(), "remove-member") ||
			!strings.Contains(found[0].GetRepair(), "LOST") {
			t.Errorf("%s: %v", name, found)
		}
	}
}
