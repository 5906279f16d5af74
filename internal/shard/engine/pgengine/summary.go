package pgengine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

// The summary has the keys and values of bucket 0, without the engine's own space.
var summaryFrom, summaryTo = []byte{0, 0, 0, 0, 1}, []byte{0, 0, 0, 1}

// saveSummaries keeps the summary up to date, in a twentieth of the time at most.
func (t *term) saveSummaries() {
	for took := time.Duration(0); pace.Sleep(t.ctx, max(t.e.opts.poll(), 20*took)); {
		began := time.Now()
		_ = t.saveSummary(t.ctx) // It is still due then.
		took = min(time.Since(began), t.e.opts.Silence/4)
	}
}

func (t *term) saveSummary(ctx context.Context) error {
	if !t.summaryDue.Swap(false) {
		return nil
	}
	r, release, err := t.snapshot(false)
	if err != nil {
		return err
	}
	var fields []byte
	commands, _, err := readPosition(r)
	err = errors.Join(err, r.Scan(summaryFrom, summaryTo, false, func(key, value []byte) bool {
		fields = appendField(appendField(fields, key), value)
		return true
	}))
	if err = errors.Join(err, release()); err == nil {
		body := seal(nil, fields)
		err = t.persist(ctx, func(ctx context.Context) error { return t.e.db.SaveSummary(ctx, t.lastConfirmed(), commands, body) })
	}
	if err != nil {
		t.summaryDue.Store(true)
	}
	return err
}

// readSummary gives the machine the rows of the summary.
func (e *Engine) readSummary(ctx context.Context) error {
	commands, body, err := e.db.Summary(ctx)
	if err != nil {
		return err
	}
	rows, err := unseal(body)
	// It is only a copy, so damage must not keep a member from starting.
	if err == nil || errors.Is(err, errDamaged) {
		err = e.opts.Machine.Reset(summary(rows))
	}
	if err != nil {
		return fmt.Errorf("its summary: %w", err)
	}
	e.applied = commands
	return nil
}

// summary is an engine.Reader of keys and values in their order.
type summary []pair

func (s summary) find(key []byte) (int, bool) {
	return slices.BinarySearchFunc(s, key, func(row pair, key []byte) int { return bytes.Compare(row.first, key) })
}

func (s summary) Get(key []byte) ([]byte, bool, error) {
	if i, ok := s.find(key); ok {
		return s[i].second, true, nil
	}
	return nil, false, nil
}

func (s summary) Scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	begin, _ := s.find(from)
	end, _ := s.find(to)
	rows := slices.All(s[begin:max(begin, end)])
	if reverse {
		rows = slices.Backward(s[begin:max(begin, end)])
	}
	for _, row := range rows {
		if !fn(row.first, row.second) {
			break
		}
	}
	return nil
}
