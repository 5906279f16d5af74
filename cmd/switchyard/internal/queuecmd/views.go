package queuecmd

import (
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

type countsView struct {
	Ready    int64 `json:"ready"`
	Delayed  int64 `json:"delayed"`
	Retrying int64 `json:"retrying"`
	Leased   int64 `json:"leased"`
	Dead     int64 `json:"dead"`
	Held     int64 `json:"held"`
}

type queueView struct {
	Namespace string      `json:"namespace"`
	Name      string      `json:"name"`
	Paused    bool        `json:"paused"`
	PausedAt  *time.Time  `json:"paused_at,omitempty"`
	PausedBy  string      `json:"paused_by,omitempty"`
	Holds     []holdView  `json:"holds,omitempty"`
	CreatedAt *time.Time  `json:"created_at,omitempty"`
	UpdatedAt *time.Time  `json:"updated_at,omitempty"`
	Config    configView  `json:"config"`
	Warnings  []string    `json:"warnings,omitempty"`
	Counts    *countsView `json:"counts,omitempty"`
	// OutgoingTasks is set in lists.
	OutgoingTasks int64 `json:"outgoing_tasks,omitempty"`

	WritePartitions int32 `json:"write_partitions"`
	ReadPartitions  int32 `json:"read_partitions"`
}

type statsView struct {
	BacklogAge     *float64 `json:"backlog_age_seconds,omitempty"`
	AddRate        float64  `json:"add_rate"`
	DispatchRate   float64  `json:"dispatch_rate"`
	CompleteRate   float64  `json:"complete_rate"`
	FailRate       float64  `json:"fail_rate"`
	SyncMatchShare float64  `json:"sync_match_share"`
	RateLimited    bool     `json:"rate_limited,omitempty"`

	ConcurrencyLimited bool  `json:"concurrency_limited,omitempty"`
	RecentlyExpired    int64 `json:"recently_expired,omitempty"`
}

type pollerView struct {
	Identity   string     `json:"identity"`
	LastPollAt *time.Time `json:"last_poll_at,omitempty"`
	Waiting    int32      `json:"waiting"`
	Kinds      []string   `json:"kinds,omitempty"`
	OnlyKinds  bool       `json:"only_kinds,omitempty"`
	Version    string     `json:"version,omitempty"`
	Load       *loadView  `json:"load,omitempty"`
}

type loadView struct {
	Held       int32   `json:"held"`
	Free       int32   `json:"free"`
	HeldMillis []int64 `json:"held_millis,omitempty"`
	FinishRate float64 `json:"finish_rate"`
	FailRate   float64 `json:"fail_rate"`
	LostLeases int32   `json:"lost_leases"`
	PollsEnded bool    `json:"polls_ended,omitempty"`
	Silent     int32   `json:"silent,omitempty"`
}

type partitionView struct {
	Unavailable  string     `json:"unavailable,omitempty"`
	Partition    int32      `json:"partition"`
	Counts       countsView `json:"counts"`
	RangeID      int64      `json:"range_id"`
	LoadedTasks  int64      `json:"loaded_tasks"`
	WaitingPolls int32      `json:"waiting_polls"`

	Node       string         `json:"node,omitempty"`
	ReplicaSet string         `json:"replica_set,omitempty"`
	Bucket     uint32         `json:"bucket,omitempty"`
	Loaded     bool           `json:"loaded"`
	Failure    string         `json:"failure,omitempty"`
	Stats      *statsView     `json:"stats,omitempty"`
	Priorities []priorityView `json:"priorities,omitempty"`
	Pollers    []pollerView   `json:"pollers,omitempty"`
}

type descriptionView struct {
	SettingsUnavailable string `json:"settings_unavailable,omitempty"`
	queueView
	Stats      statsView          `json:"stats"`
	Priorities []priorityView     `json:"priorities"`
	Pollers    []pollerView       `json:"pollers"`
	Partitions []partitionView    `json:"partitions"`
	Scaling    *scalingStatusView `json:"scaling,omitempty"`
	// Settings are those in force; config has those that the queue sets itself.
	Settings configView `json:"settings"`
	// Outgoing counts the tasks that are on their way, by destination.
	Outgoing           map[string]int64    `json:"outgoing,omitempty"`
	LastChange         *settingsChangeView `json:"last_change,omitempty"`
	ReadyByFairnessKey *fairnessCountsView `json:"ready_by_fairness_key,omitempty"`
	Kept               *keptView           `json:"kept,omitempty"`
}

type keptView struct {
	Tasks          int64 `json:"tasks"`
	CompletedBytes int64 `json:"completed_bytes"`
	// Emptied counts the tasks of which only the outcome is left.
	Emptied int64 `json:"emptied,omitempty"`
	// These are set while tasks are missing that the retention would still keep.
	CompleteSince *time.Time `json:"complete_since,omitempty"`
	LimitedBy     string     `json:"limited_by,omitempty"`
}

func viewCounts(c *v1.QueueCounts) countsView {
	return countsView{Ready: c.GetReady(), Delayed: c.GetDelayed(), Retrying: c.GetRetrying(), Leased: c.GetLeased(), Dead: c.GetDead(), Held: c.GetHeld()}
}

func viewQueue(q *v1.Queue) queueView {
	return queueView{
		Namespace: q.GetNamespace(), Name: q.GetName(), Paused: q.GetPaused(), PausedAt: cli.ViewTime(q.GetPausedAt()), PausedBy: q.GetPausedBy(), Holds: viewHolds(q),
		CreatedAt: cli.ViewTime(q.GetCreatedAt()), UpdatedAt: cli.ViewTime(q.GetUpdatedAt()), Config: viewConfig(q.GetConfig()),
		WritePartitions: q.GetWritePartitions(), ReadPartitions: q.GetReadPartitions(), Warnings: q.GetWarnings(),
	}
}

func viewStats(s *v1.QueueStats) statsView {
	return statsView{
		BacklogAge:     cli.ViewSeconds(s.GetBacklogAge()),
		AddRate:        s.GetAddRate(),
		DispatchRate:   s.GetDispatchRate(),
		CompleteRate:   s.GetCompleteRate(),
		FailRate:       s.GetFailRate(),
		SyncMatchShare: s.GetSyncMatchShare(),
		RateLimited:    s.GetRateLimited(),

		ConcurrencyLimited: s.GetConcurrencyLimited(),
		RecentlyExpired:    s.GetRecentlyExpired(),
	}
}

func viewPollers(pollers []*v1.Poller) []pollerView {
	out := []pollerView{}
	for _, p := range pollers {
		v := pollerView{Identity: p.GetIdentity(), LastPollAt: cli.ViewTime(p.GetLastPollAt()), Waiting: p.GetWaiting(), Kinds: p.GetKinds(),
			OnlyKinds: p.GetOnlyKinds(), Version: p.GetWorkerVersion()}
		if l := p.GetLoad(); l != nil {
			v.Load = &loadView{l.GetHeld(), l.GetFree(), l.GetHeldMillis(), l.GetFinishRate(), l.GetFailRate(), l.GetLostLeases(), l.GetPollsEnded(), l.GetSilent()}
		}
		out = append(out, v)
	}
	return out
}

func viewDescription(d *v1.DescribeQueueResponse) descriptionView {
	v := descriptionView{
		queueView:  viewQueue(d.GetQueue()),
		Stats:      viewStats(d.GetStats()),
		Scaling:    viewScalingStatus(d.GetScaling()),
		Priorities: viewPriorities(d.GetPriorities()),
		Pollers:    viewPollers(d.GetPollers()),
		Partitions: []partitionView{},
		Settings:   viewConfig(d.GetSettings()),
		Outgoing:   d.GetOutgoing(),

		SettingsUnavailable: d.GetSettingsUnavailable(),
	}
	v.Counts = new(viewCounts(d.GetCounts()))
	if k := d.GetKept(); k != nil {
		v.Kept = &keptView{Tasks: k.GetTasks(), CompletedBytes: k.GetCompletedBytes(), Emptied: k.GetEmptied()}
		if k.GetCompleteSince() != nil {
			v.Kept.CompleteSince = new(k.GetCompleteSince().AsTime())
			v.Kept.LimitedBy = strings.ToLower(strings.TrimPrefix(k.GetLimitedBy().String(), "LIMIT_"))
		}
	}
	v.LastChange, v.ReadyByFairnessKey = viewSettingsChange(d.GetLastChange()), viewFairnessCounts(d.GetFairnessKeys())
	for _, p := range d.GetPartitions() {
		w := partitionView{
			Partition: p.GetPartition(), Counts: viewCounts(p.GetCounts()), RangeID: p.GetRangeId(),
			LoadedTasks: p.GetLoadedTasks(), WaitingPolls: p.GetWaitingPolls(), Loaded: p.GetLoaded(), Failure: p.GetFailure(), Node: p.GetNode(),
			ReplicaSet: p.GetReplicaSet(), Bucket: p.GetBucket(), Unavailable: p.GetUnavailable(),
		}
		if p.GetLoaded() {
			w.Stats, w.Priorities, w.Pollers = new(viewStats(p.GetStats())), viewPriorities(p.GetPriorities()), viewPollers(p.GetPollers())
		}
		v.Partitions = append(v.Partitions, w)
	}
	return v
}

type priorityView struct {
	Priority       int32    `json:"priority"`
	Ready          int64    `json:"ready"`
	BacklogAge     *float64 `json:"backlog_age_seconds,omitempty"`
	AddRate        float64  `json:"add_rate"`
	DispatchRate   float64  `json:"dispatch_rate"`
	SyncMatchShare float64  `json:"sync_match_share"`
}

func viewPriorities(stats []*v1.PriorityStats) []priorityView {
	out := []priorityView{}
	for _, s := range stats {
		out = append(out, priorityView{s.GetPriority(), s.GetReady(), cli.ViewSeconds(s.GetBacklogAge()), s.GetAddRate(), s.GetDispatchRate(), s.GetSyncMatchShare()})
	}
	return out
}

type scalingStatusView struct {
	Target  int32   `json:"target,omitempty"`
	Largest int32   `json:"largest,omitempty"`
	Shadow  int32   `json:"shadow_target,omitempty"`
	AddRate float64 `json:"add_rate"`
}

func viewScalingStatus(s *v1.QueueScalingStatus) *scalingStatusView {
	if s == nil {
		return nil
	}
	return &scalingStatusView{s.GetTarget(), s.GetLargest(), s.GetShadowTarget(), s.GetAddRate()}
}

type settingsChangeView struct {
	ChangedAt *time.Time  `json:"changed_at"`
	ChangedBy string      `json:"changed_by,omitempty"`
	Paths     []string    `json:"paths"`
	Previous  *configView `json:"previous,omitempty"`
}

type fairnessCountsView struct {
	Top          []fairnessCountView `json:"top"`
	Counted      int64               `json:"counted"`
	StoppedEarly bool                `json:"stopped_early"`
}

type fairnessCountView struct {
	Key   string `json:"key"`
	Ready int64  `json:"ready"`
}

func viewSettingsChange(c *v1.SettingsChange) *settingsChangeView {
	if c == nil {
		return nil
	}
	v := &settingsChangeView{ChangedAt: cli.ViewTime(c.GetChangedAt()), ChangedBy: c.GetChangedBy(), Paths: c.GetPaths()}
	if c.GetPrevious() != nil {
		v.Previous = new(viewConfig(c.GetPrevious()))
	}
	return v
}

func viewFairnessCounts(c *v1.FairnessKeyCounts) *fairnessCountsView {
	if c == nil {
		return nil
	}
	v := &fairnessCountsView{Top: []fairnessCountView{}, Counted: c.GetCounted(), StoppedEarly: c.GetStoppedEarly()}
	for _, n := range c.GetTop() {
		v.Top = append(v.Top, fairnessCountView{n.GetKey(), n.GetReady()})
	}
	return v
}

type holdView struct {
	FairnessKey *string   `json:"fairness_key,omitempty"`
	Until       time.Time `json:"until"`
}

func viewHolds(q *v1.Queue) (all []holdView) {
	for _, h := range q.GetHolds() {
		all = append(all, holdView{h.FairnessKey, h.GetUntil().AsTime()})
	}
	return all
}
