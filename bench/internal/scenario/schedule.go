package scenario

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// finestTick keeps the schedule's own wake-ups from becoming a load.
const finestTick = 200 * time.Microsecond

// schedule sends an item at each moment of an even rate, made from the time at which
// it is due. The channel holds them all, so that slow receivers do not slow the
// schedule. The clock is a timerfd, because an idle Go program sleeps in whole milliseconds.
func schedule[T any](perSecond float64, length time.Duration, item func(due time.Time) T) (<-chan T, error) {
	interval := time.Duration(float64(time.Second) / perSecond)
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	timer, start := os.NewFile(uintptr(fd), "timerfd"), time.Now()
	tick := unix.NsecToTimespec(int64(max(interval, finestTick)))
	if err := unix.TimerfdSettime(fd, 0, &unix.ItimerSpec{Interval: tick, Value: tick}, nil); err != nil {
		timer.Close()
		return nil, err
	}
	items := make(chan T, max(length/interval, 1))
	go func() {
		defer timer.Close()
		defer close(items)
		ticks := make([]byte, 8)
		for i := range cap(items) {
			due := start.Add(time.Duration(i+1) * interval)
			for time.Now().Before(due) {
				_, _ = timer.Read(ticks) // if it fails, this loop waits busily
			}
			items <- item(due)
		}
	}()
	return items, nil
}
