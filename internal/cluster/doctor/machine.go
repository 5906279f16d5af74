package doctor

import (
	"fmt"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

const (
	// slowSync is far above what an SSD or a cloud volume needs. Every add waits at least as long.
	slowSync = 25 * time.Millisecond
	// harmfulSync is the limit of the alert SwitchyardSlowSyncs.
	harmfulSync = 100 * time.Millisecond
	// stalledWrite is when the engine gives up on a master's disk.
	stalledWrite = 5 * time.Second
	// A disk is low on space below both of these.
	lowDiskPercent = 15
	lowDiskBytes   = 20 << 30
	// clockSkew is the limit of the alert SwitchyardClockWrong. ownClockSkew is wider, since this machine may be a laptop.
	clockSkew    = time.Second
	ownClockSkew = 5 * time.Second
	// fewFiles leaves a node about 10,000 connections of clients.
	fewFiles = 16384
	// highUsePercent applies to file descriptors and to memory.
	highUsePercent = 85
)

func judgeSync(r *report, f Facts) string {
	var slowest time.Duration
	for _, m := range f.Members {
		if slowest = max(slowest, m.SyncTime); m.SyncTime > slowSync {
			advice := "give the data directory an SSD of its own"
			if m.Node != nil && m.Node.Durability == "postgres" {
				advice = "check PostgreSQL's disk, its synchronous standby and the network to it"
			}
			r.add(Warning, m.Name, "every write waits for this; "+advice, "a sync of its log takes %s", text.Duration(m.SyncTime)).
				is(SlowSyncs).secondaryIf(m.SyncTime <= harmfulSync)
		}
		if m.Node == nil {
			continue
		}
		const advice = `check dmesg, and see "The disk stalls" in docs/recovery.md`
		switch d := m.Node.Disk; {
		case m.Node.Durability == "memory":
			r.add(Warning, m.Name, "set data_dir instead of memory", "it loses all its data when it stops")
		case d != nil && d.Full: // Its writes wait for space, which judgeDisk reports.
		case d != nil && seconds(d.WaitingSeconds) > stalledWrite:
			r.add(Error, m.Name, advice, "a write has been waiting for the disk for %s", text.Age(seconds(d.WaitingSeconds))).is(DiskStalled)
		case d != nil && d.Stalls > 0:
			r.add(Warning, m.Name, "unless the disk was full, "+advice, "writes have stalled %s since it started", text.Plural(d.Stalls, "time"))
		}
		if m.Node.Durability == "interval" {
			r.add(Warning, m.Name, "set durability to fsync, unless that is acceptable", "a power failure can undo acknowledged writes")
		}
	}
	return when(slowest > 0, "the slowest disk syncs in %s", text.Duration(slowest))
}

// evictionNews is for how long an eviction of history is reported. It has to outlast the usual alerts.after.
const evictionNews = 15 * time.Minute

func judgeDisk(r *report, f Facts) string {
	var fullest *Disk
	for _, m := range f.answered() {
		const advice = `free space or enlarge the disk; see "The disk is full" in docs/recovery.md`
		if at := m.Node.HistoryEvicted; !at.IsZero() && f.Now.Sub(at) < evictionNews {
			r.add(Warning, m.Name, "its log names the queues; enlarge the disks, or keep less",
				"it has removed history early, because disks were low on space").is(HistoryEvicted)
		}
		d := m.Node.Disk
		switch {
		case d == nil:
		case d.Full:
			r.add(Error, m.Name, advice, "its disk is nearly full, with %s free%s", size(d.FreeBytes), f.effectOfFullDisk(m)).is(DiskFull)
		case d.Bytes == 0:
		case d.Low, d.FreeBytes < lowDiskBytes && d.FreeBytes*100 < d.Bytes*lowDiskPercent:
			r.add(Warning, m.Name, advice, "only %s of %s are free", size(d.FreeBytes), size(d.Bytes)).is(DiskLow)
		case fullest == nil || d.FreeBytes < fullest.FreeBytes:
			fullest = d
		}
	}
	if fullest == nil {
		return ""
	}
	return "at least " + size(fullest.FreeBytes) + " are free"
}

// effectOfFullDisk returns a clause that says whether adds are refused, or nothing if that is unknown.
func (f Facts) effectOfFullDisk(m Member) string {
	set := m.Node.ReplicaSet
	refuses := func(a Alert) bool { return a.ReplicaSet == set && a.has(shard.DiskFull) && !a.Mild }
	switch {
	case set == "" || slices.ContainsFunc(f.Alerts, refuses):
		return "; adds are refused"
	case f.StoreError != "" || f.LacksMaster():
		return ""
	}
	return "; its replica set still accepts adds"
}

func judgeClocks(r *report, f Facts) string {
	const advice = "synchronise the clocks, for example with chronyc makestep; delayed tasks and schedules depend on them"
	agreeing := 0
	var ownSkew time.Duration // the least by which this machine differs from a node that agrees with the cluster
	for _, m := range f.answered() {
		if ahead := seconds(m.Node.ClockAheadSeconds); ahead.Abs() > clockSkew {
			r.add(Warning, m.Name, advice, "its clock is %s the cluster's", offset(ahead)).is(ClockWrong)
			continue
		}
		// It read its clock at some time during the request.
		skew := max(m.Node.Time.Sub(m.Answered), 0) + min(m.Node.Time.Sub(m.Asked), 0)
		if agreeing++; agreeing == 1 || skew.Abs() < ownSkew.Abs() {
			ownSkew = skew
		}
	}
	if ownSkew.Abs() > ownClockSkew {
		r.add(Warning, "", advice, "the cluster's time is %s this machine's", offset(ownSkew))
	}
	return when(agreeing > 0, "the clocks agree")
}

func offset(d time.Duration) string {
	if d < 0 {
		return text.Duration(-d) + " behind"
	}
	return text.Duration(d) + " ahead of"
}

func (u Usage) known() bool { return u.Used > 0 && u.Limit > 0 }

func (u Usage) percent() float64 { return 100 * float64(u.Used) / float64(u.Limit) }

func judgeFiles(r *report, f Facts) string {
	const advice = "raise the limit, with LimitNOFILE in systemd or ulimit -n, and restart it"
	var most Usage
	for _, m := range f.answered() {
		switch u := m.Node.Files; {
		case u.known() && u.percent() > highUsePercent:
			r.add(Warning, m.Name, advice, "it uses %s of %s file descriptors", text.Count(int64(u.Used)), text.Count(int64(u.Limit))).is(FilesHigh)
		case u.Limit > 0 && u.Limit < fewFiles:
			r.add(Warning, m.Name, advice, "it may open only %s files, which limits its connections", text.Count(int64(u.Limit)))
		case u.known() && (!most.known() || u.percent() > most.percent()):
			most = u
		}
	}
	return when(most.known(), "at most %s of %s descriptors are in use", text.Count(int64(most.Used)), text.Count(int64(most.Limit)))
}

func judgeMemory(r *report, f Facts) string {
	const advice = "give it more memory, or lower connections.memory_bytes and the sizes under storage"
	var most Usage
	for _, m := range f.answered() {
		switch u := m.Node.Memory; {
		case u.known() && u.percent() > highUsePercent:
			r.add(Warning, m.Name, advice, "it uses %s of %s", size(u.Used), size(u.Limit)).is(MemoryHigh)
		case u.Limit > 0 && m.Node.MemoryBudget > u.Limit:
			r.add(Warning, m.Name, advice, "its settings allow %s, but it has only %s, so load can get it killed", size(m.Node.MemoryBudget), size(u.Limit))
		case u.known() && (!most.known() || u.percent() > most.percent()):
			most = u
		}
	}
	return when(most.known(), "at most %s of %s are in use", size(most.Used), size(most.Limit))
}

func size(bytes uint64) string {
	if bytes < 1<<30 {
		return fmt.Sprintf("%d MiB", bytes>>20)
	}
	return fmt.Sprintf("%.1f GiB", float64(bytes)/(1<<30))
}
