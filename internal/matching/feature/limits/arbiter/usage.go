package arbiter

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

const (
	// A use fades to a third of its weight within usageFade, and its user is forgotten after usageMemory.
	usageFade   = 15 * time.Second
	usageMemory = int64(time.Minute)
	// maxUsers bounds those that are remembered, and listedUsers those in a status.
	maxUsers, listedUsers = 10_000, 100
)

// usage says who has used the limit lately. It decides nothing.
type usage struct {
	users   map[user]*recentUse
	sweepAt int64
}

type user struct{ queue, key string }

type recentUse struct {
	seconds, tasks float64
	priority       int32
	since, at      int64
}

// fadedAt returns what is left of the use at a time.
func (u recentUse) fadedAt(now int64) recentUse {
	left := math.Exp(-time.Duration(max(now-u.at, 0)).Seconds() / usageFade.Seconds())
	u.seconds *= left
	u.tasks *= left
	u.at = max(u.at, now)
	return u
}

// tasksPerSecond allows for a user who has begun lately.
func (u recentUse) tasksPerSecond() float64 {
	age := max(time.Duration(u.at-u.since), time.Second)
	return u.tasks / (usageFade.Seconds() * (1 - math.Exp(-age.Seconds()/usageFade.Seconds())))
}

func (u *usage) add(now int64, queue string, f flow, seconds float64, tasks int) {
	name := user{queue, f.key}
	recent := u.users[name]
	if recent == nil {
		if len(u.users) >= maxUsers {
			return
		}
		if u.users == nil {
			u.users = map[user]*recentUse{}
		}
		recent = &recentUse{priority: f.priority, since: now, at: now}
		u.users[name] = recent
	}
	*recent = recent.fadedAt(now)
	recent.seconds = max(recent.seconds+seconds, 0)
	recent.tasks += float64(tasks)
	recent.priority = min(recent.priority, f.priority)
}

func (u *usage) sweep(now int64) {
	if now >= u.sweepAt {
		u.sweepAt = now + usageMemory/10
		maps.DeleteFunc(u.users, func(_ user, recent *recentUse) bool { return now-recent.at > usageMemory })
	}
}

// ForgetUsers removes the fairness keys that Status would show for their past use.
func (a *Arbiter) ForgetUsers() { a.usage.users = nil }

// Status says how the limit is used. wall is the wall clock, in unix nanoseconds.
func (a *Arbiter) Status(now, wall int64) *v1.LimitStatus {
	a.Advance(now)
	timestamp := func(at int64) *timestamppb.Timestamp { return timestamppb.New(time.Unix(0, wall+at-now)) }
	s := &v1.LimitStatus{Running: int32(a.running()), Breaker: a.breaker.state(now), Users: a.users(now)}
	for _, m := range a.meters {
		s.Rates = append(s.Rates, &v1.LimitRateUse{Rate: m.rate, Used: m.used()})
	}
	if a.heldUntil > now {
		s.HeldUntil = timestamp(a.heldUntil)
	}
	if a.breaker.probing(now) {
		s.StoppedAt = timestamp(a.breaker.stoppedAt)
	}
	s.Waiting = slices.ContainsFunc(s.Users, (*v1.LimitUser).GetWaiting)
	s.Users = s.Users[:min(len(s.Users), listedUsers)]
	return s
}

// users returns all of them, the largest share first.
func (a *Arbiter) users(now int64) []*v1.LimitUser {
	byName := map[user]*v1.LimitUser{}
	get := func(name user, priority int32, seconds, tasks float64) *v1.LimitUser {
		u := byName[name]
		if u == nil {
			u = &v1.LimitUser{Queue: name.queue, FairnessKey: strings.ToValidUTF8(name.key, "?"), Priority: priority}
			byName[name] = u
		}
		if u.MostPerSecond == 0 && seconds > 0 && len(a.meters) > 0 {
			u.MostPerSecond = tasks / seconds
		}
		u.Priority = min(u.Priority, priority)
		return u
	}
	total := 0.0
	for name, recent := range a.usage.users {
		faded := recent.fadedAt(now)
		u := get(name, faded.priority, faded.seconds, faded.tasks)
		u.Share = faded.seconds
		u.TasksPerSecond = faded.tasksPerSecond()
		total += faded.seconds
	}
	for _, acc := range a.sorted() {
		for _, r := range acc.wants {
			for _, s := range r.shares {
				u := get(user{acc.Queue, s.flow.key}, r.priority, s.seconds, float64(s.tasks))
				u.Waiting = u.Waiting || acc.room > 0 || !r.isStart()
			}
		}
	}
	for _, u := range byName {
		if total > 0 {
			u.Share /= total
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(x, y *v1.LimitUser) int {
		return cmp.Or(cmp.Compare(y.Share, x.Share), cmp.Compare(x.Queue, y.Queue), cmp.Compare(x.FairnessKey, y.FairnessKey))
	})
}
