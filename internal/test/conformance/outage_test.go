package conformance

import (
	"bytes"
	"encoding/base64"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// withOnePartitionDown returns a proxy that fails the calls which concern one of two partitions. As in a real outage, their other items
// take effect.
func (s *scene) withOnePartitionDown(call string) *proxy {
	_, err := s.client.Queues().Update(s.Context(), queue, switchyard.QueueConfig{Partitions: 2}, "partitions")
	require.NoError(s, err)
	s.add("sample", nil, fragile)
	polled, err := v1.NewTaskServiceClient(s.client.Conn()).PollTasks(s.Context(), &v1.PollTasksRequest{Namespace: s.client.Namespace(), Queue: queue})
	require.NoError(s, err)
	down := polled.Tasks[0].LeaseToken[:api.TokenPartitionBytes]
	p := s.proxy()
	p.always(func(x *exchange) {
		if !bytes.Contains(x.body, down) && !bytes.Contains(x.body, base64.StdEncoding.AppendEncode(nil, down)) {
			pass(x)
			return
		}
		x.forward(httptest.NewRecorder())
		page(http.StatusServiceUnavailable)(x)
	}, call)
	return p
}

func TestWorker_goesOnReportingWhileOnePartitionIsDown(t *testing.T) {
	each(t, func(s *scene) {
		p := s.withOnePartitionDown("complete")
		s.worker(settings{address: p.address})
		for range 3 {
			var ids []string
			for range 10 {
				ids = append(ids, s.add("echo", object{"value": 1}, fragile))
			}
			for _, id := range ids {
				s.ends(id, switchyard.TaskCompleted, 1)
			}
		}
	})
}

func TestWorker_keepsItsOtherLeasesWhileOnePartitionIsDown(t *testing.T) {
	each(t, func(s *scene) {
		const tasks = 24
		p := s.withOnePartitionDown("extend")
		for range tasks {
			s.add("sleep", object{"seconds": 14}, switchyard.Task{LeaseTime: 12 * time.Second})
		}
		s.worker(settings{address: p.address, slots: tasks})
		await.True(s, "a task has outlasted its first lease", func() bool { return len(s.find(switchyard.TaskCompleted, "sleep")) > 0 })
	})
}

func TestSIGTERM_reportsAFinishedTaskAlthoughItsFirstTriesHang(t *testing.T) {
	each(t, func(s *scene) {
		p := s.proxy()
		payload, open := s.gate()
		id := s.add("wait", payload, fragile)
		worker := s.worker(settings{address: p.address})
		s.running(id)
		p.next("complete", hang, hang)
		worker.terminate()
		p.sees(1, "abandon")
		open()
		require.Zero(s, worker.exitCode())
		s.is(id, switchyard.TaskCompleted, 1)
	})
}
