package keys

import (
	"slices"

	"github.com/switchyard-dev/switchyard/internal/access"
)

// Expiring returns the keys that have an end, as of the last read, including those that have expired. It waits for a read
// that is under way.
func (s *Service) Expiring() []access.Entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.entries), func(e access.Entry) bool { return e.Expires.IsZero() })
}
