package router

import (
	"testing"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

func TestAlerts_anEmptyNodeHasNotFailed(t *testing.T) {
	empty := MemberInfo{Incomplete: true, Warning: engine.WarningNoGroup}
	// The member with the data has left the topology, and only the routes remember its buckets.
	i := &inspector{bucketCount: 1, masterless: map[string]bool{}, distance: func(Member) int { return 0 }, route: func(int) string { return "s" }}
	i.set(inspection{ReplicaSetInfo: ReplicaSetInfo{Name: "s", Members: []MemberInfo{empty, empty}}})
	for _, a := range i.info.Alerts {
		if a.Code == shard.StoreFailed || a.Code == shard.MissingMaster && a.Level != Red {
			t.Errorf("alert %v", a)
		}
	}
}

func TestNoMaster_isRedWhenWaitingDoesNotHelp(t *testing.T) {
	group := []*v1.StorageMember{{Id: "1", Voter: true}, {Id: "2", Voter: true}, {Id: "3", Voter: true}}
	has := &v1.StorageInfoResponse{EngineState: uint32(engine.Replica), Members: group}
	bare := &v1.StorageInfoResponse{}
	old := &v1.StorageInfoResponse{EngineState: uint32(engine.Replica), Members: []*v1.StorageMember{{Id: "1", Voter: true, Identity: "1a"}, {Id: "2", Voter: true}, {Id: "3", Voter: true}}}
	now := &v1.StorageInfoResponse{EngineState: uint32(engine.Replica), Logged: 9, Members: []*v1.StorageMember{{Id: "1", Voter: true, Identity: "1b"}, {Id: "2", Voter: true}, {Id: "3", Voter: true}}}
	hurt := &v1.StorageInfoResponse{EngineState: uint32(engine.Damaged)}
	for name, x := range map[string]struct {
		said  map[string]*v1.StorageInfoResponse
		long  time.Duration // without a master
		level Level
	}{
		"only empty nodes answer":                      {map[string]*v1.StorageInfoResponse{"2": bare, "3": bare}, 0, Red},
		"an election":                                  {map[string]*v1.StorageInfoResponse{"1": has, "2": has, "3": has}, 0, Orange},
		"an election that does not end":                {map[string]*v1.StorageInfoResponse{"1": has, "2": has, "3": has}, longElection, Red},
		"one is new and two can elect":                 {map[string]*v1.StorageInfoResponse{"1": bare, "2": has, "3": has}, 0, Orange},
		"the majority lost its data":                   {map[string]*v1.StorageInfoResponse{"1": bare, "2": bare, "3": has}, 0, Red},
		"the majority has damaged data":                {map[string]*v1.StorageInfoResponse{"1": hurt, "2": hurt, "3": has}, 0, Red},
		"all have damaged data":                        {map[string]*v1.StorageInfoResponse{"1": hurt, "2": hurt, "3": hurt}, 0, Red},
		"the majority does not answer":                 {map[string]*v1.StorageInfoResponse{"3": has}, 0, Red},
		"one has the data from before it was replaced": {map[string]*v1.StorageInfoResponse{"1": old, "3": now}, 0, Red},
		"one does not know the latest change":          {map[string]*v1.StorageInfoResponse{"1": now, "3": old}, 0, Orange},
		"a new replica set that is not made":           {map[string]*v1.StorageInfoResponse{"1": bare, "2": bare, "3": bare}, longElection, Orange},
	} {
		f := inspection{ReplicaSetInfo: ReplicaSetInfo{Name: "s", Members: make([]MemberInfo, 3), Remains: RemainsOf(x.said), Masterless: x.long}}
		i := &inspector{}
		i.noMaster(f, len(x.said))
		if len(i.info.Alerts) != 1 || i.info.Alerts[0].Level != x.level || i.info.Alerts[0].Code != shard.MissingMaster {
			t.Errorf("%s: %v", name, i.info.Alerts)
		}
	}
}
