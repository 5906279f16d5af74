package conformance

import (
	"bytes"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// fragile is a task that only its worker can give back in time.
var fragile = switchyard.Task{MaxAttempts: 1, LeaseTime: time.Hour}

// loseTask replaces the first answer that has a task of a kind by a fault.
func (p *proxy) loseTask(kind string, instead fault) (lost *atomic.Bool) {
	lost = new(atomic.Bool)
	p.always(func(x *exchange) {
		answer := httptest.NewRecorder()
		x.forward(answer)
		if bytes.Contains(answer.Body.Bytes(), []byte(kind)) && !lost.Swap(true) {
			instead(x)
			return
		}
		maps.Copy(x.w.Header(), answer.Header())
		x.w.WriteHeader(answer.Code)
		_, _ = x.w.Write(answer.Body.Bytes()) // The client may have gone.
	}, "poll")
	return lost
}

func TestWorker_spendsNoAttemptOnAPollWhoseAnswerIsLost(t *testing.T) {
	for name, instead := range map[string]fault{"reset": reset, "504": page(http.StatusGatewayTimeout)} {
		t.Run(name, func(t *testing.T) {
			each(t, func(s *scene) {
				p := s.proxy()
				lost := p.loseTask("echo", instead)
				p.next("abandon", page(http.StatusBadGateway), loseResponse)
				s.worker(settings{address: p.address})
				s.ends(s.add("echo", object{"value": 1}, fragile), switchyard.TaskCompleted, 1)
				require.True(s, lost.Load())
			})
		})
	}
}

func TestWorker_repeatsWhatANodeWithAFailedStoreHasRefused(t *testing.T) {
	failed := refuse(http.StatusServiceUnavailable, codes.Unavailable, reason.StorageFailed, nil)
	each(t, func(s *scene) {
		p := s.proxy()
		lost := p.loseTask("echo", reset)
		p.next("abandon", failed, failed)
		p.next("complete", failed, failed)
		s.worker(settings{address: p.address})
		s.ends(s.add("echo", object{"value": 1}, fragile), switchyard.TaskCompleted, 1)
		require.True(s, lost.Load())
	})
}

func TestSIGTERM_returnsATaskWhoseAnswerIsStuck(t *testing.T) {
	each(t, func(s *scene) {
		p := s.proxy()
		lost := p.loseTask("echo", func(*exchange) { <-s.Context().Done() })
		worker := s.worker(settings{address: p.address})
		id := s.add("echo", object{"value": 1}, fragile)
		await.True(s, "the answer is stuck", lost.Load)
		worker.terminate()
		require.Zero(s, worker.exitCode())
		s.worker(settings{})
		s.ends(id, switchyard.TaskCompleted, 1)
	})
}

func TestSIGTERM_endsPollsThatAProxyKeepsOpen(t *testing.T) {
	each(t, func(s *scene) {
		p := s.proxy()
		p.always(func(x *exchange) {
			x.r = x.r.WithContext(s.Context())
			pass(x)
		}, "poll")
		worker := s.worker(settings{address: p.address})
		s.polled(true)
		worker.terminate()
		require.Zero(s, worker.exitCode())
		id := s.add("echo", object{"value": 1}, fragile)
		s.worker(settings{})
		s.ends(id, switchyard.TaskCompleted, 1)
	})
}

func TestWorker_spendsNoAttemptOnAHandlerThatItStopsDuringAnOutage(t *testing.T) {
	each(t, func(s *scene) {
		p := s.proxy()
		// The server keeps the lease, but the worker does not hear of that.
		p.always(func(x *exchange) {
			x.forward(httptest.NewRecorder())
			page(http.StatusBadGateway)(x)
		}, "extend")
		p.next("release", page(http.StatusBadGateway), page(http.StatusBadGateway), page(http.StatusBadGateway))
		payload, open := s.gate()
		s.worker(settings{address: p.address})
		s.polled(true)
		id := s.add("wait", payload, switchyard.Task{MaxAttempts: 1, LeaseTime: 8 * time.Second})
		p.sees(1, "release")
		p.always(pass, "extend")
		open()
		s.ends(id, switchyard.TaskCompleted, 1)
	})
}
