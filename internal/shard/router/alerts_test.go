package router

import (
	"context"
	"errors"
	"slices"
	"testing"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

func TestLowRedundancy_countsIntactCopies(t *testing.T) {
	const (
		sound    = iota
		silent   // does not answer
		damaged  // votes, but has damaged rows
		refilled // began without data, and has no vote yet
		failed
	)
	for name, x := range map[string]struct {
		members []int
		level   Level
	}{
		"three":                          {[]int{sound, sound, sound}, Green},
		"one of three is silent":         {[]int{sound, sound, silent}, Orange},
		"one of three is damaged":        {[]int{sound, sound, damaged}, Orange},
		"one of three is refilled":       {[]int{sound, sound, refilled}, Orange},
		"two of three are damaged":       {[]int{sound, damaged, damaged}, Orange},
		"two of three are refilled":      {[]int{sound, refilled, refilled}, Orange},
		"one damaged, one refilled":      {[]int{damaged, sound, refilled}, Orange},
		"one of three has failed":        {[]int{sound, sound, failed}, Orange},
		"one of five is silent":          {[]int{sound, sound, sound, sound, silent}, Yellow},
		"one of five is damaged":         {[]int{sound, sound, sound, sound, damaged}, Yellow},
		"two of five":                    {[]int{sound, sound, sound, silent, refilled}, Orange},
		"a fourth member is being added": {[]int{sound, sound, sound, refilled}, Yellow},
		"a single one":                   {[]int{sound}, Green},
	} {
		f := inspection{ReplicaSetInfo: ReplicaSetInfo{Name: "s", Master: "a"}}
		for n, condition := range x.members {
			id := string(rune('a' + n))
			m := MemberInfo{Member: Member{ID: id}, State: engine.Replica, Incomplete: condition == damaged || condition == refilled}
			switch condition {
			case silent:
				m.Err = errors.New("silent")
			case failed:
				m.State = engine.Failed
			}
			f.Members = append(f.Members, m)
			f.Group = append(f.Group, &v1.StorageMember{Id: id, Voter: condition != refilled})
		}
		i := &inspector{distance: func(Member) int { return 0 }}
		i.members(f)
		level := Green
		for _, a := range i.info.Alerts {
			if a.Code == shard.LowRedundancy {
				level = a.Level
			}
		}
		if level != x.level {
			t.Errorf("%s: %v, want %v: %v", name, level, x.level, i.info.Alerts)
		}
	}
}

func TestInfo_isNotGreenWhenAllBucketsAreReadOnly(t *testing.T) {
	st := newStorage(t, "a", storage.NewRegistry())
	r, err := New(Options{ReplicaSets: []ReplicaSet{st}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	var all []shard.BucketID
	for b := shard.BucketID(1); uint32(b) <= r.BucketCount(); b++ {
		all = append(all, b)
	}
	for _, x := range []struct {
		buckets []shard.BucketID
		level   Level
	}{{all[:1], Yellow}, {all, Red}} {
		if err := st.SetReadOnly(context.Background(), x.buckets, true); err != nil {
			t.Fatal(err)
		}
		info := r.Info(testContext(t))
		if info.Level != x.level || !slices.ContainsFunc(info.Alerts, func(a Alert) bool { return a.Code == shard.BucketIsLocked }) {
			t.Errorf("%d buckets are READONLY: %v, %v", len(x.buckets), info.Level, info.Alerts)
		}
	}
}

func TestInfo_reportsLowSpaceAsDiskFull(t *testing.T) {
	i := &inspector{distance: func(Member) int { return 0 }}
	i.members(inspection{ReplicaSetInfo: ReplicaSetInfo{
		Name: "s", Master: "a", Group: []*v1.StorageMember{{Id: "a", Voter: true}},
		Members: []MemberInfo{{Member: Member{ID: "a"}, State: engine.Master, Warning: engine.WarningLowSpace + "1 MiB left", WarningCode: shard.DiskFull}},
	}})
	if all := i.info.Alerts; len(all) != 1 || all[0].Code != shard.DiskFull || all[0].Member != "a" {
		t.Errorf("the alerts are %v", all)
	}
}

func TestWarningCode_usesTheTextOnlyForEarlierReleases(t *testing.T) {
	for _, c := range []struct {
		text       string
		sent, want shard.Code
	}{
		{"", 0, 0},
		{"any words", shard.DiskFull, shard.DiskFull},
		{"low space: 1 MiB left", shard.StoreFailed, shard.StoreFailed},
		{"low space: 1 MiB left", 0, shard.DiskFull},
		{"this member is not part of a group yet: it was neither bootstrapped nor added by a master", 0, shard.LowRedundancy},
		{"this member started without data and has no vote until it has caught up", 0, shard.LowRedundancy},
		{"any words", 0, shard.StoreFailed},
	} {
		if got := warningCode(&v1.StorageInfoResponse{Warning: c.text, WarningCode: int32(c.sent)}); got != c.want {
			t.Errorf("%q with code %v: got %v, want %v", c.text, c.sent, got, c.want)
		}
	}
}

func TestAlerts_twoWorkingMastersOnADatabaseAreRed(t *testing.T) {
	for name, c := range map[string]struct {
		shared bool
		second MemberInfo
		want   bool
	}{
		"both commit":        {true, MemberInfo{State: engine.Master}, true},
		"one cannot commit":  {true, MemberInfo{State: engine.Master, WarningCode: shard.StoreFailed}, false},
		"one follows":        {true, MemberInfo{State: engine.Replica}, false},
		"a vote will decide": {false, MemberInfo{State: engine.Master}, false},
	} {
		i := &inspector{distance: func(Member) int { return 0 }, contested: map[string]string{}}
		i.set(inspection{ReplicaSetInfo: ReplicaSetInfo{
			Master: "a", Status: engine.Status{Kind: engine.Kind{Shared: c.shared}},
			Members: []MemberInfo{{Member: Member{ID: "a"}, State: engine.Master}, c.second},
		}})
		if got := slices.ContainsFunc(i.judge().Alerts, func(a Alert) bool { return a.Code == shard.TwoMasters && a.Level == Red }); got != c.want {
			t.Errorf("%s: alerts are %v", name, i.info.Alerts)
		}
	}
}
