package storage

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

// openCounting returns a storage of one bucket, and a request whose result is how often its function has run.
func openCounting(t *testing.T) (*Storage, *scriptEngine, func(count, hash uint32, id string) (string, error)) {
	s, e := openScript(t, 1)
	runs := 0
	s.writes["count"] = writeFunc{call: func(*Tx, []byte) ([]byte, error) { runs++; return fmt.Append(nil, runs), nil }}
	if err := s.Bootstrap(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s, e, func(count, hash uint32, id string) (string, error) {
		fn, args := Envelope{Function: "count", RequestID: id, Hash: hash}.Encode()
		result, err := s.write(t.Context(), count, shard.BucketOf(hash, count), fn, args)
		return string(result), err
	}
}

func TestRequestID_isKeptForItsTimeAndThenDeleted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, e, request := openCounting(t)
		empty := len(e.rows)
		for minute := 1; minute <= 100; minute++ {
			for _, id := range []int{minute, max(minute-10, 1)} {
				if got, err := request(1, 0, fmt.Sprint(id)); err != nil || got != fmt.Sprint(id) {
					t.Fatalf("request %d in minute %d: %q, %v", id, minute, got, err)
				}
			}
			if n := len(e.rows) - empty; n > 22 {
				t.Fatalf("%d rows in minute %d", n, minute)
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestRequestID_aFullBucketRefusesNewOnesAndForgetsNone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, _, request := openCounting(t)
		s.writes["fill"] = writeFunc{call: func(tx *Tx, _ []byte) ([]byte, error) {
			return nil, chargePeriod(tx, periodOf(tx.time), maxPeriodBytes-30)
		}}
		if _, err := s.Write(t.Context(), 1, "fill", nil); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if got, err := request(1, 0, "a"); got != "1" {
				t.Errorf("the last that fits: %q, %v", got, err)
			}
			if _, err := request(1, 0, "b"); !errors.Is(err, shard.Overloaded) {
				t.Errorf("one more: %v", err)
			}
		}
		time.Sleep(RequestRetention)
		if _, err := request(1, 0, "b"); err != nil {
			t.Error(err)
		}
	})
}

func TestRequestID_holdsInBothViewsOfABucketThatIsNotSplitYet(t *testing.T) {
	s, _, request := openCounting(t)
	check := func(count, hashes uint32) {
		t.Helper()
		for hash := range hashes {
			if got, err := request(count, hash, "id"); got != fmt.Sprint(hash+1) {
				t.Errorf("hash %d of %d buckets: %q, %v", hash, count, got, err)
			}
		}
	}
	check(1, 2)
	if err := errors.Join(s.HoldMoves(t.Context(), 1), s.BeginSplit(t.Context(), 1)); err != nil {
		t.Fatal(err)
	}
	check(2, 4)
	check(1, 4)
}

func TestRequestID_isDeletedFromAnIdleBucket(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, e, request := openCounting(t)
		empty := len(e.rows)
		for range 2 {
			if got, err := request(1, 0, "a"); got != "1" {
				t.Fatalf("within its time: %q, %v", got, err)
			}
			// The engine has no lock, so this also orders the request before the next pass.
			e.master.Store(true)
			time.Sleep(RequestRetention)
			synctest.Wait()
		}
		if n := len(e.rows) - empty; n != 0 {
			t.Errorf("%d rows are left", n)
		}
	})
}
