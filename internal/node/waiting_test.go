package node

import (
	"errors"
	"strings"
	"testing"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

func TestWaitsFor_namesBootstrapOnlyWhenNobodyCanHaveData(t *testing.T) {
	up, down := router.MemberInfo{Member: router.Member{ID: "n1"}}, router.MemberInfo{Member: router.Member{ID: "n2"}, Err: errors.New("gone")}
	left := router.Remains{Holders: []string{"n1"}, Voters: 3, Present: 1, Bare: []string{"n2", "n3"}}
	for name, x := range map[string]struct {
		sets []router.ReplicaSetInfo
		says string
	}{
		"all are new":            {[]router.ReplicaSetInfo{{Name: "s1", Members: []router.MemberInfo{up}}}, "cluster bootstrap"},
		"one has damaged data":   {[]router.ReplicaSetInfo{{Name: "s1", Members: []router.MemberInfo{up}, Remains: router.Remains{Damaged: []string{"n1"}}}}, "data on n1 is damaged"},
		"one does not answer":    {[]router.ReplicaSetInfo{{Name: "s1", Members: []router.MemberInfo{up, down}}}, "do not answer: n2"},
		"nobody stores":          {nil, "storage role"},
		"the majority is gone":   {[]router.ReplicaSetInfo{{Name: "s1", Members: []router.MemberInfo{up}, Remains: left}}, "master of replica set s1: 1 of 3"},
		"an election":            {[]router.ReplicaSetInfo{{Name: "s1", Remains: router.Remains{Holders: []string{"n1", "n2"}, Voters: 3, Present: 2}}}, "2 of 3 members answer"},
		"another set is at work": {[]router.ReplicaSetInfo{{Name: "a", Master: "a1", Remains: left}, {Name: "s1", Remains: left}}, "master of replica set s1"},
	} {
		got := waitsFor(router.Info{ReplicaSets: x.sets}, "s1").String()
		if !strings.Contains(got, x.says) || strings.Contains(got, "bootstrap") != (x.says == "cluster bootstrap") {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestOutlook_givesAdviceOnlyWhenNobodyHelpsForAWhile(t *testing.T) {
	alone, filled := situation{"no running node has data", "cluster bootstrap"}, situation{text: "asking the master"}
	var o outlook
	step := func(waits situation, joined, advises bool) {
		t.Helper()
		if o = o.look(waits, situation{}, joined); strings.Contains(o.waits, "bootstrap") != advises || !strings.Contains(o.waits, waits.text) {
			t.Errorf("after %d looks it says: %s", o.helpless, o.waits)
		}
	}
	for range 2 * looksBeforeAdvice {
		step(alone, false, false) // it has not asked anybody yet
	}
	for range looksBeforeAdvice - 1 {
		step(alone, true, false)
	}
	step(filled, true, false)
	for range looksBeforeAdvice - 1 {
		step(alone, true, false)
	}
	step(alone, true, true)
	step(alone, true, true)
	step(filled, true, false)
}

func TestPlaceOf_aMemberThatOthersCountOnIsKnownFromANewOne(t *testing.T) {
	group := func(ids ...string) (list []*v1.StorageMember) {
		for _, id := range ids {
			list = append(list, &v1.StorageMember{Id: id, Voter: true})
		}
		return list
	}
	own := router.ReplicaSetInfo{Name: "s1", Master: "n1", Group: group("n1", "n2", "n3")}
	headless := router.ReplicaSetInfo{Name: "s1", Group: own.Group, Remains: router.Remains{Holders: []string{"n1"}, Voters: 3, Present: 1}}
	anew := own
	anew.Status.Group, anew.Members = "new", []router.MemberInfo{{Member: router.Member{ID: "n4"}, Group: "old"}}
	bare := router.ReplicaSetInfo{Name: "s1"}
	other := func(known ...string) router.ReplicaSetInfo {
		return router.ReplicaSetInfo{Name: "s2", Master: "m1", ClusterID: "c", Group: group("m1"), Known: known}
	}
	for name, x := range map[string]struct {
		sets    []router.ReplicaSetInfo
		member  string
		hasData bool
		want    place
	}{
		"it lost its data":                           {[]router.ReplicaSetInfo{own}, "n2", false, placeKept},
		"it is being filled":                         {[]router.ReplicaSetInfo{own}, "n2", true, placeKept},
		"it was not added yet":                       {[]router.ReplicaSetInfo{own}, "n4", false, placeNone},
		"it has the data of another group":           {[]router.ReplicaSetInfo{anew}, "n4", true, placeForeign},
		"it was removed":                             {[]router.ReplicaSetInfo{own}, "n4", true, placeLost},
		"it lost its data and the majority is gone":  {[]router.ReplicaSetInfo{headless, other("s1", "s2")}, "n2", false, placeKept},
		"only a master can say that it is no member": {[]router.ReplicaSetInfo{headless, other("s1", "s2")}, "n4", true, placeUnknown},
		"all members lost their data":                {[]router.ReplicaSetInfo{bare, other("s1", "s2")}, "n2", false, placeKept},
		"the replica set is a new one":               {[]router.ReplicaSetInfo{bare, other("s2")}, "n2", false, placeNone},
		"nobody else answers":                        {[]router.ReplicaSetInfo{bare, {Name: "s2"}}, "n2", false, placeUnknown},
		"nobody is seen yet":                         {nil, "n2", false, placeUnknown},
	} {
		if got := placeOf(router.Info{ReplicaSets: x.sets}, "s1", x.member, x.hasData); got != x.want {
			t.Errorf("%s: %v, not %v", name, got, x.want)
		}
	}
}
