package scenario

import (
	"testing"
	"time"
)

func TestSchedule_doesNotWaitForItsReceivers(t *testing.T) {
	const n = 100
	made := make(chan struct{}, n)
	items, err := schedule(10_000, 10*time.Millisecond, func(due time.Time) time.Time {
		if time.Now().Before(due) {
			t.Error("an item was made before it was due")
		}
		made <- struct{}{}
		return due
	})
	if err != nil {
		t.Fatal(err)
	}
	for range n { // all are made while nobody receives
		<-made
	}
	last, count := <-items, 1
	for due := range items {
		if due.Sub(last) != 100*time.Microsecond {
			t.Errorf("item %d is due %v after the one before", count, due.Sub(last))
		}
		last, count = due, count+1
	}
	if count != n {
		t.Errorf("%d items, want %d", count, n)
	}
}
