package storage

import (
	"maps"
	"slices"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// Levels of alerts, as those of the router.
const (
	alertYellow = 1
	alertOrange = 2
	alertRed    = 3
)

// maxAlerts limits the number of alerts that exist at the same time.
const maxAlerts = 100

// alerts are messages for the operator of this member, each for a limited time. They
// exist in memory only.
type alerts struct {
	mu    sync.Mutex
	items map[string]alert
}

type alert struct {
	until time.Time
	told  *v1.StorageAlert
}

// set adds an alert for a time. It replaces an earlier one of the same name.
func (a *alerts) set(name string, d time.Duration, level uint32, code shard.Code, text string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.items == nil {
		a.items = map[string]alert{}
	}
	// Expired alerts go first, so that they do not count against the limit.
	a.expire()
	if _, ok := a.items[name]; !ok && len(a.items) >= maxAlerts {
		return
	}
	a.items[name] = alert{until: time.Now().Add(d), told: &v1.StorageAlert{Level: level, Code: int32(code), Text: text}}
}

func (a *alerts) expire() {
	maps.DeleteFunc(a.items, func(_ string, one alert) bool { return time.Now().After(one.until) })
}

// Alerts returns what the operator should know about this member, besides the condition of its
// engine. What all members know is reported by the master only, so that it does not appear
// once for each member.
func (s *Storage) Alerts() (out []*v1.StorageAlert) {
	if s.Status().State == engine.Master {
		out = s.differenceAlerts()
		if s.sendsAndReceives() {
			out = append(out, &v1.StorageAlert{Level: alertYellow, Code: int32(shard.InvalidRebalancing),
				Text: "the replica set sends and receives buckets at the same time, which no plan of the rebalancer does; moves by hand may be working against it"})
		}
		if s.NoRoom() {
			out = append(out, &v1.StorageAlert{Level: alertRed, Code: int32(shard.DiskFull),
				Text: "the replica set accepts no new tasks, because its disks are nearly full; process or purge tasks, or free space on the disks"})
		}
	}
	if why := s.fences.alert(); why != "" {
		out = append(out, &v1.StorageAlert{Level: alertRed, Code: int32(shard.MasterNotSynced), Text: why})
	}
	a := &s.alerts
	a.mu.Lock()
	defer a.mu.Unlock()
	a.expire()
	// Sorting keeps the output stable for an operator who polls it.
	for _, name := range slices.Sorted(maps.Keys(a.items)) {
		out = append(out, a.items[name].told)
	}
	return out
}

func (s *Storage) sendsAndReceives() bool {
	var sends, receives bool
	for _, row := range s.table.special() {
		receives = receives || row.State == shard.Receiving
		sends = sends || row.State != shard.Receiving && row.Moving()
	}
	return sends && receives
}
