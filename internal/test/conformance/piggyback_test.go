package conformance

import (
	"net/http"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// drain has a worker with one slot complete a backlog, of tasks that are too slow to be fetched ahead.
func (s *scene) drain(p *proxy, tasks int) {
	s.Helper()
	var ids []string
	for range tasks {
		ids = append(ids, s.add("sleep", object{"seconds": 0.1}))
	}
	worker := s.worker(settings{address: p.address, slots: 1})
	for _, id := range ids {
		s.ends(id, switchyard.TaskCompleted, 1)
	}
	worker.terminate()
	require.Zero(s, worker.exitCode())
}

func TestWorker_completesAndPollsInOneCall(t *testing.T) {
	each(t, func(s *scene) {
		const tasks = 20
		p := s.proxy()
		s.drain(p, tasks)
		if s.language.name == "go" {
			// After a slow poll it sends completions alone, so its share depends on the machine. The SDK's own
			// TestWorker_completesAndPollsInOneCallWhilePollsAreQuick counts them in virtual time.
			return
		}
		completions := p.seen("complete")
		require.Len(s, completions, tasks)
		for i, r := range completions {
			require.True(s, r.piggybacks, "completion %d went without a poll", i)
		}
		// Each pool of handlers also has a first poll, and one that waits at the empty queue.
		require.Less(s, len(p.seen("poll")), tasks/2, "polls without a completion")
	})
}

func TestWorker_sendsAgainWhatAPollHasNotCompleted(t *testing.T) {
	t.Parallel()
	for name, f := range map[string]fault{
		"refused": refuse(http.StatusBadRequest, codes.InvalidArgument, reason.InvalidRequest, nil),
		"ignored": dropCompletions,
		"failed":  page(http.StatusBadGateway),
	} {
		t.Run(name, func(t *testing.T) {
			each(t, func(s *scene) {
				p := s.proxy()
				p.always(func(x *exchange) {
					if x.piggybacks {
						f(x)
					} else {
						pass(x)
					}
				}, "complete")
				await.True(s, "a completion goes with a poll", func() bool {
					s.drain(p, 3)
					return slices.ContainsFunc(p.seen("complete"), func(r request) bool { return r.piggybacks })
				})
			})
		})
	}
}
