package router

import (
	"errors"
	"slices"
	"strings"
	"testing"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

func TestInfo_aMemberThatHoldsWhatTheOthersForgotIsNamedUntilItIsReplaced(t *testing.T) {
	says := func(holds bool, identity string) *v1.StorageInfoResponse {
		return &v1.StorageInfoResponse{Members: []*v1.StorageMember{{Id: "a", Identity: "a#1"}, {Id: "b", Identity: identity, HoldsForgotten: holds}}}
	}
	master, replica := says(false, "b#1"), says(true, "b#1")
	if got := forgotten(master.Members, []*v1.StorageInfoResponse{master, nil, replica}); !slices.Equal(got, []string{"b"}) {
		t.Errorf("only a replica knows of it: %v", got)
	}
	if got := forgotten(says(false, "b#2").Members, []*v1.StorageInfoResponse{replica}); got != nil {
		t.Errorf("it was replaced: %v", got)
	}

	i := inspector{distance: func(Member) int { return 0 }}
	i.members(inspection{ReplicaSetInfo: ReplicaSetInfo{
		Name: "s1", Master: "a", Group: master.Members, Forgotten: []string{"b"},
		Members: []MemberInfo{{Member: Member{ID: "a"}, State: engine.Master}, {Member: Member{ID: "b"}, Err: errors.New("gone")}},
	}})
	found := slices.IndexFunc(i.info.Alerts, func(a Alert) bool {
		return a.Level == Red && a.Code == shard.StoreFailed && strings.Contains(a.Text, "member b has stopped")
	})
	if found < 0 || slices.ContainsFunc(i.info.Alerts, func(a Alert) bool { return a.Code == shard.UnreachableReplica }) {
		t.Errorf("%+v", i.info.Alerts)
	}
}

func TestInfo_aNodeWithTheDataOfAnotherGroupIsARedAlert(t *testing.T) {
	i := inspector{distance: func(Member) int { return 0 }}
	i.members(inspection{ReplicaSetInfo: ReplicaSetInfo{
		Name: "s1", Master: "a", Group: []*v1.StorageMember{{Id: "a"}}, Status: engine.Status{Group: "new"},
		Members: []MemberInfo{{Member: Member{ID: "a"}, State: engine.Master, Group: "new"}, {Member: Member{ID: "b"}, State: engine.Replica, Group: "old"}},
	}})
	if !slices.ContainsFunc(i.info.Alerts, func(a Alert) bool { return a.Level == Red && strings.HasPrefix(a.Text, "node b has") }) {
		t.Errorf("%+v", i.info.Alerts)
	}
}
