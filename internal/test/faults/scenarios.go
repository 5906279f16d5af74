//go:build linux

package main

import (
	"slices"
	"strings"
	"time"
)

// scenario is a kind of suffering.
type scenario struct {
	name, what string
	// variants are kinds of it that can be chosen by name, "flip:table"; else the seed chooses.
	variants []string
	alone    bool          // a single node
	spares   int           // nodes that are no members at the beginning
	rate     int           // tasks a second, when not as usual
	mounts   bool          // needs mounts of its own
	steered  bool          // needs a program whose clock and disk can be steered
	clocks   bool          // sets clocks wrong, so times that servers tell are not believed
	mortal   bool          // some tasks have a time to live
	results  bool          // workers store checkpoints and results, and producers wait for these
	releases bool          // needs programs from git history, so it runs only if it is named, or with -releases
	noJSON   bool          // begins with a release whose payloads can only be bytes
	takes    time.Duration // for a fixed amount of work, on a slow machine
	needs    engines
	standby  standby // of its database
	before   func(r *run) error
	do       func(r *run)
}

// engines are what a scenario runs on.
type engines int

const (
	anyEngine  engines = iota
	raftEngine         // It is about disks, majorities, or releases without another engine.
	postgresEngine
	bothEngines // It begins on Raft, and starts databases by itself.
)

// engineOf returns the engine that a run has.
func (s scenario) engineOf(chosen string) string {
	if chosen == onRaft && (s.needs == postgresEngine || s.needs == bothEngines) {
		return onPostgres
	}
	return chosen
}

const usualRate = 250

func (s scenario) taskRate() int {
	if s.rate > 0 {
		return s.rate
	}
	return usualRate
}

func (s scenario) members() int {
	if s.alone {
		return 1
	}
	return 3
}

// variantOf returns the variant that a run has.
func (s scenario) variantOf(chosen string, seed uint64) string {
	if chosen == "" && len(s.variants) > 0 {
		return s.variants[seed%uint64(len(s.variants))]
	}
	return chosen
}

var scenarios = []scenario{
	{name: "kill", what: "`kill -9` of one node, of two, or of all", do: kills},
	{name: "two", what: "one member stays down while the other two serve", do: two},
	{name: "repeat", what: "producers repeat adds with the same ids while masters are killed or frozen", do: repeats},
	{name: "pause", what: "one node is frozen and another killed, in turn", do: pauses},
	{name: "stale", what: "a master is frozen and removed, and resumes after another removed node has rejoined as a new member", needs: raftEngine, spares: 2, do: stale},
	{name: "flip", what: "a bit flips in a member's log, tables, snapshot or metadata, then others are killed", needs: raftEngine, variants: damages, do: flips},
	{name: "spared", what: "a member finds a damaged table and stops to be rebuilt, and another loses its disk before it is back", needs: raftEngine, do: spared},
	{name: "rollback", what: "a member starts from an older copy of its directory, then others are killed", needs: raftEngine, do: rollbacks},
	{name: "forget", what: "a member that started from an older copy elects one that was down, while the third, which has more data, is dead or frozen", needs: raftEngine, do: forgets},
	{name: "copy", what: "a copy of a member's directory is started beside it, or in its place on another machine", needs: raftEngine, spares: 1, variants: []string{"beside", "moved"}, do: copies},
	{name: "rival", what: "a member is recovered while the others still run, or they return with their old data afterwards", needs: raftEngine, variants: []string{"early", "return"}, do: rivals},
	{name: "lost", what: "a member loses its directory, and gets it back after it has rejoined as a new member", needs: raftEngine, do: losses},
	{name: "power", what: "what was not synced is lost: on all nodes, or on one while another is behind", needs: raftEngine, mounts: true, before: ownDisks, do: power},
	{name: "full", what: "a member's disk is full for a while", needs: raftEngine, mounts: true, before: smallDisk, do: fullDisk},
	{name: "errors", what: "reads, writes or opens fail on one member, in its log or its rows", needs: raftEngine, variants: diskErrorNames(), steered: true, before: (*run).steerAll, do: failures},
	{name: "slow", what: "one member's disk is slow", needs: raftEngine, steered: true, rate: 500, before: (*run).steerAll, do: slowMember},
	{name: "clock", what: "the system clock of one node jumps forward and back", steered: true, clocks: true, before: (*run).steerAll, do: clocks},
	{name: "start", what: "a node starts with a wrong clock, which is corrected later", steered: true, clocks: true, before: (*run).steerAll, do: wrongStarts},
	{name: "cut", what: "connections and gossip are cut or slow, in one direction or both, and nodes are killed", do: cuts},
	{name: "apart", what: "a node loses its gossip, and perhaps its connections, so that two nodes own a partition", variants: []string{"gossip", "wire", "wires", "dies"}, do: aparts},
	{name: "members", what: "members are added and removed while nodes fail", needs: raftEngine, spares: 2, do: members},
	{name: "rebalance", what: "replica sets are added, and buckets move back and forth while masters fail", spares: 2, before: newSets, do: rebalance},
	{name: "drain", what: "a replica set is added, drained and removed, then its old directory comes back", spares: 1, before: newSets, do: drains},
	{name: "double", what: "`bucket_count` is doubled twice, with nodes killed during and between the steps", before: usualTables, do: doublings},
	{name: "queues", what: "a queue grows from 1 to 16 partitions and back, changes its settings, is paused and resumed, tasks expire and are redriven, while nodes are killed", mortal: true, do: changes},
	{name: "remove", what: "tasks are purged, cancelled and redriven, some expire, and the queue is deleted and recreated, while nodes are killed", mortal: true, do: removals},
	{name: "ties", what: "concurrency limits, ordered groups, unique values, schedules, dependencies and dead letters, through 4, 16 and 2 partitions, while nodes are killed", rate: 30, do: ties},
	{name: "attempts", what: "100,000 tasks with one attempt each run exactly once, while 50 masters are killed, frozen or stopped", rate: 30, takes: 15 * time.Minute, do: singleAttempts},
	{name: "sdk", what: "nodes are killed while the Go SDK follows hints over its own transport, and completes with its polls", rate: 30, do: sdkKills},
	{name: "results", what: "callers wait for results, and attempts resume from checkpoints, while nodes are killed, or partitions come and go too", variants: []string{"kill", "queues", "apart"}, results: true, do: withResults},
	{name: "awaits", what: "1,000 callers wait for tasks whose node is killed", rate: 30, do: awaits},
	{name: "backup", what: "the queues of `ties` are backed up while buckets move between three replica sets, and restored into one node or three; both commands and their nodes are killed", variants: []string{"three", "one"}, spares: 2, rate: 30, before: newSets, do: backups},
	{name: "steps", what: "2,000 runs with steps, sleeps, signals and children, while workers and nodes are killed, buckets move and partitions change; then once more from a backup", variants: []string{"three", "one"}, spares: 2, rate: 30, before: newSets, takes: 15 * time.Minute, do: stepsUnderFaults},
	{name: "outbox", what: "100,000 transactions add tasks through PgBouncer, while relays, nodes and the application's database are killed", rate: 30, takes: 15 * time.Minute, do: outboxUnderFaults},
	{name: "operations", what: "operations redrive, move, reprioritise and cancel thousands of tasks, while masters and owners are killed", rate: 30, do: operations},
	{name: "reload", what: "the master is lost while partitions with many leases are loaded", do: reloads},
	{name: "lease", what: "the owner of a partition is killed again and again, and an abandoned task must be redelivered", do: abandoned},
	{name: "switch", what: "the placement is switched back and forth while nodes are killed", do: switches},
	{name: "recovery", what: "ten masters or replicas are killed in turn, and the time until all partitions take tasks is measured", variants: []string{"replica", "master"}, rate: 30, do: recoveries},
	{name: "roll", what: "rolling restarts, during which no call may fail", do: rolls},
	{name: "stop", what: "nodes are killed while they shut down", do: stops},
	{name: "dev", what: "`switchyard dev` is killed every second", alone: true, before: dev("fsync"), do: everySecond},
	{name: "interval", what: "the same with `--durability interval`", needs: raftEngine, alone: true, before: dev("interval"), do: everySecond},
	{name: "outage", what: "PostgreSQL or its pooler is killed or stopped, sometimes with the master, and started again", needs: postgresEngine, do: outages},
	{name: "reset", what: "connections to PostgreSQL break at random, with requests or answers under way", needs: postgresEngine, do: resets},
	{name: "thaw", what: "a master is frozen until another leads, and then goes on", needs: postgresEngine, do: thaws},
	{name: "stranded", what: "a master is cut off from PostgreSQL, but not from clients and other nodes", needs: postgresEngine, do: strands},
	{name: "failover", what: "a synchronous standby is promoted, with or without lag", variants: []string{"current", "lag", "long"}, needs: postgresEngine, standby: synchronous, do: failovers},
	{name: "loss", what: "an asynchronous standby that lags is promoted, perhaps as the master dies; the replica set stops until the loss is accepted", variants: []string{"primary", "master"}, needs: postgresEngine, standby: asynchronous, do: lostCommits},
	{name: "dba", what: "an operator promotes standbys, copies and restores the database, changes URLs and passwords, sets limits and restarts nodes; each loss is red until it is accepted, and each stop names its cause", needs: postgresEngine, rate: 100, before: urlFiles, do: databaseWork},
	{name: "journey", what: "a cluster moves from Raft to one database, spreads to three, has all nodes replaced, and moves back", needs: bothEngines, spares: 3, before: usualSizes, do: journeys},
	{name: "upgrade", what: "nodes go from the newest release, or the last with only the ring, to this version one at a time, back, and forward again, with kills in between and every feature in use; then the upgrade is finished", needs: raftEngine, variants: []string{fromRing, fromNewest}, releases: true, results: true, rate: 30, takes: 10 * time.Minute, before: releaseOfVariant, do: rollingUpgrade},
	{name: "migrate", what: "all nodes of the first release are stopped or killed, and this version takes their directories", needs: raftEngine, variants: []string{"stop", "kill", "interrupted", "lagging", "beside"}, releases: true, noJSON: true, before: firstRelease, do: migration},
	{name: "migrate-dev", what: "the same with `switchyard dev`", needs: raftEngine, variants: []string{"stop", "kill", "interrupted"}, alone: true, releases: true, noJSON: true, before: firstRelease, do: migration},
}

// unnamed returns what runs if no scenario is named: those of the engine that need releases, or all its others. Of those
// that need releases or PostgreSQL, each variant runs.
func unnamed(releases bool, engine string) (names []string) {
	for _, s := range scenarios {
		switch {
		case s.releases != releases, s.engineOf(engine) != engine, s.needs == raftEngine && engine != onRaft:
		case (releases || s.needs == postgresEngine) && len(s.variants) > 0:
			for _, variant := range s.variants {
				names = append(names, s.name+":"+variant)
			}
		default:
			names = append(names, s.name)
		}
	}
	return names
}

// find returns the scenario that a text such as "flip:table" names, and its variant.
func find(text string) (s scenario, variant string, ok bool) {
	name, variant, _ := strings.Cut(text, ":")
	i := slices.IndexFunc(scenarios, func(s scenario) bool { return s.name == name })
	if i < 0 || variant != "" && !slices.Contains(scenarios[i].variants, variant) {
		return scenario{}, "", false
	}
	return scenarios[i], variant, true
}
