package monitor

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/shop/audit"
)

// Record has the alerts of all channels. Its methods may be called from any goroutine.
type Record struct {
	// Say gets a line for each alert that fires or is resolved.
	Say func(format string, args ...any)

	mu     sync.Mutex
	alerts []audit.Alert
	// open has the positions of those that are not resolved.
	open map[key]int
	err  error
}

// key identifies an alert.
type key struct {
	channel audit.Channel
	id      string
}

// Alerts returns all so far, and what was wrong with the channels themselves.
func (r *Record) Alerts() ([]audit.Alert, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.alerts), r.err
}

// fire ignores a repetition.
func (r *Record) fire(k key, name, machine, text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.open[k]; known {
		return
	}
	if r.open == nil {
		r.open = map[key]int{}
	}
	r.open[k] = len(r.alerts)
	r.alerts = append(r.alerts, audit.Alert{Channel: k.channel, Name: name, Machine: machine, Fired: time.Now()})
	r.Say("%s fires %s: %s", k.channel, name, text)
}

// resolve ends the open alerts that are chosen.
func (r *Record) resolve(chosen func(key) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for k, i := range r.open {
		if chosen(k) {
			r.alerts[i].Resolved = time.Now()
			delete(r.open, k)
			r.Say("%s resolves %s of %q", k.channel, r.alerts[i].Name, r.alerts[i].Machine)
		}
	}
}

func (r *Record) fail(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.err = errors.Join(r.err, err)
}
