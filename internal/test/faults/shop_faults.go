//go:build linux

package main

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// shopFault is a kind of fault in the shop's week.
type shopFault struct {
	name, what string
	// inject injects it once, and ends it.
	inject func(*shopRun) error
	// repeats says that it is injected again and again, for -time.
	repeats bool
	// ofCluster is false for what happens to the application.
	ofCluster bool
	needs     engines
	// lasting says that it goes on until it has been announced, in a run whose alerts are audited.
	lasting bool
	// unreleased says that no release can bear it.
	unreleased bool
}

// The kinds that change how a run is set up or audited.
const (
	slowSyncs   = "slow-syncs"
	lostAnswers = "lost-answers"
	fullVolume  = "full-volume"
	wrongClock  = "clock"
	deafNode    = "deaf"
	lostMember  = "replace"
	deploys     = "deploys"
	switchover  = "switchover"
	badRelease  = "bad-release"
	workerKills = "worker-kills"
	keyRotation = "key-rotation"
)

var shopFaults = []shopFault{
	{name: "pauses", what: "a node, usually the master, stands still for 0.3 to 4 s", inject: (*shopRun).pauseNode, repeats: true, ofCluster: true},
	{name: slowSyncs, what: "writes to the log take 0.1 to 2 s on one node, and then up to 0.6 s on all", inject: (*shopRun).slowLog, repeats: true, ofCluster: true, needs: raftEngine},
	{name: lostAnswers, what: "the connections of clients break while answers are under way", inject: (*shopRun).loseAnswers, repeats: true, ofCluster: true},
	{name: "kills", what: "`kill -9` of a node, usually the master", inject: (*shopRun).killNode, repeats: true, ofCluster: true},
	{name: fullVolume, what: "the master's volume fills up, and is freed again; needs root", inject: (*shopRun).fillVolume, ofCluster: true, lasting: true, needs: raftEngine},
	{name: lostMember, what: "a member is lost for good, and a new node takes its place", inject: (*shopRun).replaceMember, ofCluster: true, lasting: true},
	{name: "resize", what: "a second replica set and more partitions are added, and removed again", inject: (*shopRun).resize, ofCluster: true},
	{name: wrongClock, what: "the clock of a node, usually the master, steps by an hour or by 8 days", inject: (*shopRun).stepClock, ofCluster: true, lasting: true, unreleased: true},
	{name: deafNode, what: "nobody can call a node, usually the master, whose own calls work", inject: (*shopRun).deafenNode, ofCluster: true, lasting: true, unreleased: true},
	{name: "new-ca", what: "the nodes' certificates and their authority are replaced", inject: (*shopRun).replaceAuthority, unreleased: true},
	{name: "new-secret", what: "`cluster.secret` is replaced", inject: (*shopRun).replaceSecret, unreleased: true},
	{name: "new-keys", what: "the root key and all API keys are replaced", inject: (*shopRun).replaceKeys, unreleased: true},
	{name: deploys, what: "all programs of the shop restart, and nginx answers 502 to pushed tasks for 8 to 14 s", inject: (*shopRun).deploy, repeats: true},
	{name: "relay-outage", what: "the relay is stopped for 8 to 14 s, and the waiting rows are backdated by a day", inject: (*shopRun).stopRelay},
	{name: switchover, what: "the shop's database becomes read-only, and its standby takes over", inject: (*shopRun).switchDatabase},
	{name: badRelease, what: "shipping fails until orders have died; after the fix, the operator does what `explain` recommends", inject: (*shopRun).badRelease},
	{name: workerKills, what: "`kill -9` of the worker, the relay and push", inject: (*shopRun).killWorkers},
	{name: keyRotation, what: "values are encrypted from the start, and the key changes; nothing stored may name a customer", inject: (*shopRun).rotateKey, unreleased: true},
}

// chooseShopFaults returns the faults of a run in their order. Name is "none", "calm", "soak", "week", "cluster", or kinds separated by commas.
func chooseShopFaults(name, engine string, seed uint64) (chosen []shopFault, err error) {
	possible := slices.DeleteFunc(slices.Clone(shopFaults), func(f shopFault) bool { return f.needs == raftEngine && engine != onRaft })
	switch name {
	case "none":
		return nil, nil
	case calm.name:
		return []shopFault{calm}, nil
	case soak.name:
		return []shopFault{soak}, nil
	case "week":
		// Killed workers excuse lost emails, so every other week goes without them.
		chosen = slices.DeleteFunc(possible, func(f shopFault) bool { return f.name == workerKills && seed%2 == 1 })
	case "cluster":
		chosen = slices.DeleteFunc(possible, func(f shopFault) bool { return !f.ofCluster })
	default:
		return namedShopFaults(strings.Split(name, ","), possible)
	}
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(chosen), func(i, j int) { chosen[i], chosen[j] = chosen[j], chosen[i] })
	return chosen, nil
}

func namedShopFaults(names []string, possible []shopFault) (chosen []shopFault, err error) {
	var known []string
	for _, f := range possible {
		known = append(known, f.name)
	}
	for i, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("the shop has no fault %q on this engine; use none, calm, soak, week, cluster, or some of %s", name, strings.Join(known, ","))
		}
		if slices.Contains(names[:i], name) {
			return nil, fmt.Errorf("the fault %q is named twice", name)
		}
		chosen = append(chosen, possible[slices.Index(known, name)])
	}
	return chosen, nil
}

// stream gives each kind its own random numbers, so that it makes the same choices alone as in the week with that seed.
func (f shopFault) stream() uint64 { return uint64(crc32.ChecksumIEEE([]byte(f.name))) }

// between returns a random time between two numbers of seconds.
func (r *shopRun) between(from, to float64) time.Duration {
	return time.Duration((from+(to-from)*r.rnd.Float64())*1000) * time.Millisecond
}

func (r *shopRun) sleep(d time.Duration) { recorded.Pause(r.ctx, d) }
