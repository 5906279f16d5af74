package taskview

import (
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Past is a redrive with the attempts before it. Redrive is nil for attempts that only a step has ended.
type Past struct {
	Redrive *v1.EarlierAttempts_Redrive
	Track   []Stop
}

// Earlier returns what comes below the track of the current attempts, the newest first.
func Earlier(e *v1.EarlierAttempts, now time.Time) (all []Past) {
	attempts := e.GetAttempts()
	for _, redrive := range e.GetRedrives() {
		n := 0
		for n < len(attempts) && attempts[n].GetStartedAt().AsTime().Before(redrive.GetRedrivenAt().AsTime()) {
			n++
		}
		all = append(all, Past{Redrive: redrive, Track: Track(attempts[:n], now)})
		attempts = attempts[n:]
	}
	if len(attempts) > 0 {
		all = append(all, Past{Track: Track(attempts, now)})
	}
	slices.Reverse(all)
	return all
}
