package switchyardtest

import (
	"testing"
	"time"
)

// limitStep is long enough for a queue that its limit has refused to ask again.
const limitStep = 300 * time.Millisecond

// nextStep returns how far the clock advances for ready tasks that were not delivered, after it has advanced by waited. It is 0 if there
// are none, or if Drain is not to wait for them. Nobody tells when a limit lets the next task through, so the steps double.
func (s *Server) nextStep(t testing.TB, kinds map[string][]string, waited time.Duration, skipWaits bool) time.Duration {
	t.Helper()
	// Even without skipWaits there is one step, because a queue remembers a refusal for a moment after its cause has gone.
	if waited == 0 && s.anyReady(t, s.underNamedLimits(t, kinds)) {
		return limitStep
	}
	if skipWaits && waited < longestLimit && s.anyReady(t, kinds) {
		return max(waited, 10*time.Millisecond)
	}
	return 0
}

// underNamedLimits returns the entries of the queues that have a limit or a breaker.
func (s *Server) underNamedLimits(t testing.TB, kinds map[string][]string) map[string][]string {
	t.Helper()
	limited := map[string][]string{}
	for q, err := range s.Client.Queues().List(t.Context()) {
		must(t, err, "list the queues")
		if own, drained := kinds[q.Name]; drained && (q.Config.Limit != "" || q.Config.Breaker) {
			limited[q.Name] = own
		}
	}
	return limited
}
