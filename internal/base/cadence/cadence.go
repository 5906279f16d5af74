package cadence

import "time"

var start = time.Now()

// Until returns the time until the next multiple of period since the process started: more than 0, and at most period.
func Until(period time.Duration) time.Duration { return until(time.Since(start), period) }

// Next is time.After for that moment.
func Next(period time.Duration) <-chan time.Time { return time.After(Until(period)) }

// until allows for a negative age, which the clock of testing/synctest gives.
func until(age, period time.Duration) time.Duration { return period - (age%period+period)%period }
