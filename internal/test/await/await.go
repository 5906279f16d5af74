package await

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

// Limit is how long a condition may take. It bounds tests that have failed, and says nothing about speed: a
// busy machine must not fail a test.
const Limit = time.Minute

// lastPause is the longest pause between two checks of a condition.
const lastPause = 10 * time.Millisecond

var errFalse = errors.New("still not true")

// True waits until ok returns true, and fails the test if it does not within Limit. what says what is awaited:
// "the queue is empty".
func True(t testing.TB, what string, ok func() bool) {
	t.Helper()
	NoError(t, what, func() error {
		if !ok() {
			return errFalse
		}
		return nil
	})
}

// NoError is True for a condition that says why it is not met yet.
func NoError(t testing.TB, what string, ok func() error) {
	t.Helper()
	// Not t.Context: that has already ended when cleanup functions run.
	if err := Poll(context.Background(), Limit, lastPause, ok); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

// InTime is for a check in which a real timeout has to expire, but only after something else has happened. No
// timeout is both short and safe on a busy machine, so it is doubled each time that ok fails.
func InTime(t testing.TB, what string, timeout time.Duration, ok func(timeout time.Duration) error) {
	t.Helper()
	NoError(t, what, func() error {
		err := ok(timeout)
		timeout = min(2*timeout, Limit)
		return err
	})
}

// Poll calls ok, with pauses that grow up to maxPause, until it returns nil. If limit passes or ctx ends first, it returns
// the last error. It is for programs that have no testing.TB.
func Poll(ctx context.Context, limit, maxPause time.Duration, ok func() error) error {
	began := time.Now()
	for pause := maxPause / 100; ; pause = min(2*pause, maxPause) {
		err := ok()
		if err == nil {
			return nil
		}
		if waited := time.Since(began); ctx.Err() != nil || waited > limit {
			return fmt.Errorf("after %v: %w", waited.Round(time.Millisecond), err)
		}
		time.Sleep(pause)
	}
}
