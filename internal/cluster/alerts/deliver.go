package alerts

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// perMessage limits the alerts of a message in JSON. One for Slack sums up any number.
	perMessage = 200
	// A channel gets queueBurst messages that are only about queues as they come, and then one in queuePause times
	// Settings.After. What has to wait is summed up in the next.
	queueBurst = 5
	queuePause = 3
)

// outlet is the state of the deliveries to one receiver. Monitor.mu guards it.
type outlet struct {
	receiver Receiver
	// busy says that a goroutine delivers to it.
	busy bool
	// failedAt is the first of the failures since the last success, or zero.
	failedAt time.Time
	// restedAt is when a whole burst of messages about queues is allowed again.
	restedAt time.Time
}

func (o *outlet) failing(s Settings) bool {
	return !o.failedAt.IsZero() && time.Since(o.failedAt) > s.settle()
}

// dispatch starts the requests that are due, and waits for none.
func (m *Monitor) dispatch(ctx context.Context) {
	m.mu.Lock()
	defer m.mu.Unlock()
	sends := m.sendsNow()
	heard := len(m.outlets) == 0
	for id, out := range m.outlets {
		if !m.ledger.owes(id) {
			out.failedAt = time.Time{} // Another node has got through.
		} else if sends && !out.busy {
			out.busy = true
			m.requests.Go(func() { m.deliver(ctx, id, out) })
		}
		heard = heard || !out.failing(m.settings)
	}
	s := m.settings
	due := s.Heartbeat.URL != "" && !m.beating && time.Since(m.lastBeat) >= s.settle()-s.round()/2
	if due && sends && heard && !m.own.Isolated {
		m.beating = true
		m.lastBeat = time.Now()
		m.requests.Go(func() { m.beat(ctx, s) })
	}
}

// deliver tells a receiver all that is due, for as long as this node is the sender.
func (m *Monitor) deliver(ctx context.Context, id string, out *outlet) {
	s := m.current()
	pause := pace.Jittered(s.round()/10, s.settle())
	for {
		r, events := m.nextMessage(id, out)
		if len(events) == 0 {
			return
		}
		result := m.post(ctx, r, m.current(), events)
		if m.record(ctx, id, out, events, result) {
			pause = pace.Jittered(s.round()/10, s.settle())
			continue
		}
		if !pace.Sleep(ctx, result.retryAfter) || !pause.Sleep(ctx) {
			return
		}
	}
}

// nextMessage returns what to send now. If that is nothing, the outlet is no longer busy.
func (m *Monitor) nextMessage(id string, out *outlet) (Receiver, []event) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var events []event
	if m.outlets[id] == out && m.sendsNow() {
		events = m.ledger.due(id)
	}
	if out.receiver.Format == JSON {
		events = events[:min(len(events), perMessage)]
	} else if onlyQueues(events) && time.Until(out.restedAt) > (queueBurst-1)*queuePause*m.settings.After {
		events = nil
	}
	out.busy = len(events) > 0
	return out.receiver, events
}

func onlyQueues(events []event) bool {
	return !slices.ContainsFunc(events, func(e event) bool { return e.Queue == "" })
}

// record takes the result of a delivery, and reports whether it has succeeded.
func (m *Monitor) record(ctx context.Context, id string, out *outlet, events []event, result Result) bool {
	if result.Err != nil && ctx.Err() != nil {
		return false
	}
	m.metrics.count(result)
	m.mu.Lock()
	first := out.failedAt.IsZero()
	if result.Err == nil {
		out.failedAt = time.Time{}
		m.ledger.told(id, events)
		if onlyQueues(events) {
			out.restedAt = time.Now().Add(max(time.Until(out.restedAt), 0) + queuePause*m.settings.After)
		}
	} else if first {
		out.failedAt = time.Now()
	}
	m.mu.Unlock()
	if result.Err != nil {
		if first {
			m.o.Logger.Warn("cannot send alerts; retrying", "receiver", result.Receiver, "origin", result.Origin, "err", result.Err)
		}
		return false
	}
	m.o.Logger.Info("sent alerts", "receiver", result.Receiver, "alerts", len(events), "first", events[0].Problem, "status", events[0].status())
	signal(m.unsaved)
	signal(m.news)
	return true
}

// beat is not retried, because the next one follows soon.
func (m *Monitor) beat(ctx context.Context, s Settings) {
	result := m.post(ctx, s.Heartbeat, s, nil)
	if ctx.Err() != nil {
		return
	}
	m.metrics.count(result)
	m.mu.Lock()
	first := result.Err != nil && !m.beatFailed
	m.beating = false
	m.beatFailed = result.Err != nil
	m.mu.Unlock()
	if first {
		m.o.Logger.Warn("cannot send the heartbeat", "origin", result.Origin, "err", result.Err)
	}
}

// Test sends one request to each receiver and to the heartbeat URL, whether or not this node is the sender.
func (m *Monitor) Test(ctx context.Context) []Result {
	s := m.current()
	receivers := slices.Clone(s.Receivers)
	if s.Heartbeat.URL != "" {
		receivers = append(receivers, s.Heartbeat)
	}
	results := make([]Result, len(receivers))
	var requests sync.WaitGroup
	for i, r := range receivers {
		requests.Go(func() { results[i] = m.post(ctx, r, s, nil) })
	}
	requests.Wait()
	return results
}
