package taskcmd

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

type scheduleView struct {
	Queue         string            `json:"queue"`
	Name          string            `json:"name"`
	State         string            `json:"state"`
	Owner         string            `json:"owner,omitzero"`
	OmittedAt     time.Time         `json:"omitted_at,omitzero"`
	Description   string            `json:"description,omitzero"`
	Warnings      []string          `json:"warnings,omitzero"`
	Cron          string            `json:"cron,omitzero"`
	TimeZone      string            `json:"time_zone,omitzero"`
	Every         float64           `json:"every_seconds,omitzero"`
	StartAt       time.Time         `json:"start_at,omitzero"`
	EndAt         time.Time         `json:"end_at,omitzero"`
	Jitter        float64           `json:"jitter_seconds,omitzero"`
	Missed        string            `json:"missed"`
	Grace         float64           `json:"grace_seconds,omitzero"`
	MaxMissed     int               `json:"max_missed,omitzero"`
	Overlap       string            `json:"overlap"`
	Kind          string            `json:"kind"`
	Key           string            `json:"key,omitzero"`
	Headers       map[string]string `json:"headers,omitzero"`
	Payload       string            `json:"payload,omitzero"`
	PayloadBase64 []byte            `json:"payload_base64,omitzero"`
	Timeout       float64           `json:"timeout_seconds,omitzero"`
	KeepResult    float64           `json:"keep_result_seconds,omitzero"`
	KeepCompleted *float64          `json:"keep_completed_seconds,omitzero"`
	NextFires     []time.Time       `json:"next_fires,omitzero"`
	LastFireAt    time.Time         `json:"last_fire_at,omitzero"`
	LastTaskID    string            `json:"last_task_id,omitzero"`
	Pending       bool              `json:"last_task_pending,omitzero"`
	LastMissedAt  time.Time         `json:"last_missed_at,omitzero"`
	Fired         int64             `json:"fired"`
	Skipped       int64             `json:"skipped"`

	Cost map[string]float64 `json:"cost,omitempty"`
}

func viewSchedule(s *switchyard.ScheduleInfo) scheduleView {
	v := scheduleView{
		Queue: s.Queue, Name: s.Name, State: "active", Cron: s.Cron, TimeZone: s.TimeZone, Every: s.Every.Seconds(),
		StartAt: s.StartAt.UTC(), EndAt: s.EndAt.UTC(), Jitter: s.Jitter.Seconds(), Grace: s.Grace.Seconds(), MaxMissed: s.MaxMissed,
		Missed: policyName(missedNames, int(s.Missed)), Overlap: policyName(overlapNames, int(s.Overlap)),
		Kind: s.Task.Kind, Key: s.Task.Key, Headers: s.Task.Headers, PayloadBase64: s.Task.Payload, NextFires: s.NextFires,
		LastFireAt: s.LastFireAt.UTC(), LastTaskID: s.LastTaskID, LastMissedAt: s.LastMissedAt.UTC(), Fired: s.Fired, Skipped: s.Skipped,
		Pending: s.LastTaskPending, Description: s.Description, Warnings: s.Warnings, Cost: s.Task.Cost,
		Timeout: s.Task.Timeout.Seconds(), KeepResult: s.Task.KeepResult.Seconds(), Owner: s.Owner, OmittedAt: s.OmittedAt.UTC(),
	}
	if s.Task.KeepCompleted != 0 {
		v.KeepCompleted = new(max(s.Task.KeepCompleted, 0).Seconds())
	}
	if utf8.Valid(s.Task.Payload) {
		v.Payload, v.PayloadBase64 = string(s.Task.Payload), nil
	}
	if s.Paused {
		v.State = "paused"
	} else if s.LastTaskPending {
		v.State = "waiting"
	} else if len(s.NextFires) == 0 {
		v.State = "ended"
	}
	return v
}

func policyName(names []string, policy int) string {
	if policy >= len(names) {
		return "unknown" // The server is newer than this program.
	}
	return names[policy]
}

func scheduleWhen(s *switchyard.ScheduleInfo) string {
	if s.Cron == "" {
		return "every " + s.Every.String()
	}
	return cli.Printable(s.Cron+" ("+cmp.Or(s.TimeZone, "UTC")+")", 200)
}

// scheduleTime uses the zone of a cron expression, so that the reader can compare the two.
func scheduleTime(s *switchyard.ScheduleInfo, at time.Time) string {
	if at.IsZero() {
		return ""
	}
	zone, err := time.LoadLocation(s.TimeZone)
	if err != nil || s.Cron == "" {
		zone = time.Local
	}
	return at.In(zone).Format("Mon 2006-01-02 15:04:05 MST")
}

func printSchedule(a *cli.App, s *switchyard.ScheduleInfo) error {
	for _, warning := range s.Warnings {
		printWarning(a.Stderr, warning)
	}
	v := viewSchedule(s)
	if a.JSON() {
		return a.PrintJSON(v)
	}
	t := a.NewTable()
	t.Field("Schedule", s.Name)
	t.Field("Queue", s.Queue)
	t.Field("State", v.State)
	t.Field("Owner", s.Owner)
	if !s.OmittedAt.IsZero() {
		t.Field("Omitted since", scheduleTime(s, s.OmittedAt)+" (it is deleted unless its owner declares it again)")
	}
	t.Field("When", scheduleWhen(s))
	t.Field("In words", cli.Printable(s.Description, 1000))
	t.Field("Starts", scheduleTime(s, s.StartAt))
	t.Field("Ends", scheduleTime(s, s.EndAt))
	if s.Jitter > 0 {
		t.Field("Jitter", s.Jitter.String())
	}
	t.Field("If missed", v.Missed)
	t.Field("On overlap", v.Overlap)
	t.Field("Kind", cli.Printable(v.Kind, 255))
	t.Field("Key", cli.Printable(v.Key, 255))
	for _, name := range slices.Sorted(maps.Keys(v.Headers)) {
		t.Field("Header", cli.Printable(name+": "+v.Headers[name], 1000))
	}
	t.Field("Payload", cli.Printable(envelope.Text(s.Task.Payload), 300))
	if s.ValueErr != nil {
		t.Field("Warning", cli.Printable(s.ValueErr.Error(), 300))
	}
	t.Field("Cost", cli.CostText(v.Cost))
	if s.Task.Timeout > 0 {
		t.Field("Task timeout", s.Task.Timeout.String())
	}
	if s.Task.KeepResult > 0 {
		t.Field("Keep result", s.Task.KeepResult.String())
	}
	if s.Task.KeepCompleted != 0 {
		t.Field("Keep completed", max(s.Task.KeepCompleted, 0).String())
	}
	added, last := s.Fired, s.LastTaskID
	if s.LastTaskPending {
		added, last = added-1, last+" (not added yet; if this persists, the queue is full or unreachable)"
	}
	t.Field("Fires", fmt.Sprintf("%s added, %s skipped", text.Plural(added, "task"), text.Count(s.Skipped)))
	t.Field("Last fire", scheduleTime(s, s.LastFireAt))
	t.Field("Last task", last)
	t.Field("Last missed", scheduleTime(s, s.LastMissedAt))
	for _, at := range s.NextFires {
		t.Field("Next fire", scheduleTime(s, at))
	}
	return t.Flush()
}

func printSchedules(a *cli.App, all iter.Seq2[*switchyard.ScheduleInfo, error]) error {
	array := &cli.ArrayWriter{Out: a.Stdout}
	var t *cli.Table
	for s, err := range all {
		if err != nil {
			return err
		}
		v := viewSchedule(s)
		if a.JSON() {
			if err := array.Add(v); err != nil {
				return err
			}
			continue
		}
		for _, warning := range s.Warnings {
			printWarning(a.Stderr, s.Queue+"/"+s.Name+": "+warning)
		}
		if t == nil {
			t = a.NewTable("QUEUE", "NAME", "WHEN", "LAST FIRE", "NEXT FIRE", "OWNER")
		}
		next := v.State
		if len(s.NextFires) > 0 && !s.LastTaskPending {
			next = scheduleTime(s, s.NextFires[0])
		}
		owner := s.Owner
		if !s.OmittedAt.IsZero() {
			owner += " (no longer declared)"
		}
		t.Row(s.Queue, s.Name, scheduleWhen(s), cmp.Or(scheduleTime(s, s.LastFireAt), "-"), next, owner)
	}
	switch {
	case a.JSON():
		return array.Close()
	case t == nil:
		fmt.Fprintln(a.Stderr, "No schedules. Create one with:", a.Command("schedule put"))
		return nil
	}
	return t.Flush()
}
