package schedules

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// The edits by which a program's schedules follow its code. Each returns its argument if nothing changes, and nil for nil.

// Own gives a schedule an owner that declares it. An empty owner changes nothing.
func Own(s *rows.Schedule, owner string) *rows.Schedule {
	if s == nil || owner == "" {
		return s
	}
	return withOwner(s, owner, 0)
}

// Keep notes that the owner of a schedule still declares it.
func Keep(s *rows.Schedule, owner string) *rows.Schedule {
	if !ownedBy(s, owner) {
		return s
	}
	return withOwner(s, owner, 0)
}

// Omit notes that an instance of the owner does not declare a schedule. It deletes the schedule if none has done so since that
// was first noted, and the grace is over.
func Omit(s *rows.Schedule, owner string, grace time.Duration, now int64) *rows.Schedule {
	if !ownedBy(s, owner) {
		return s
	}
	switch _, since := s.Owner(); {
	case since == 0 || since > now: // The clock may have gone back.
		return withOwner(s, owner, now)
	case now-since >= int64(grace):
		return nil
	}
	return s
}

func ownedBy(s *rows.Schedule, owner string) bool {
	if s == nil {
		return false
	}
	name, _ := s.Owner()
	return name == owner && name != ""
}

func withOwner(s *rows.Schedule, owner string, omittedAt int64) *rows.Schedule {
	if name, since := s.Owner(); name == owner && since == omittedAt {
		return s
	}
	changed := *s
	changed.SetOwner(owner, omittedAt)
	return &changed
}
