package conformance

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

const queue = "default"

type object = map[string]any

var namespaces atomic.Int64

// scene is one run of a scenario: a language, and a queue in a new namespace. Its methods go straight to the server.
type scene struct {
	*testing.T
	language language
	server   *harness.Node
	client   *switchyard.Client
}

func newScene(t *testing.T, l language, server *harness.Node) *scene {
	namespace := fmt.Sprint("n", namespaces.Add(1))
	client, err := switchyard.Dial(server.Addr, switchyard.WithNamespace(namespace), switchyard.WithAPIKey(server.Key), switchyard.WithTimeout(await.Limit))
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	_, err = client.Queues().Create(t.Context(), queue, switchyard.QueueConfig{
		LeaseTime: time.Hour, KeepCompleted: time.Hour, MaxAttempts: 3, Retry: &switchyard.RetryPolicy{NoBackoff: true},
	})
	require.NoError(t, err)
	return &scene{t, l, server, client}
}

func (s *scene) json(value any) string {
	data, err := json.Marshal(value)
	require.NoError(s, err)
	return string(data)
}

// add adds a task, with the settings of like if there is one.
func (s *scene) add(kind string, payload any, like ...switchyard.Task) string {
	s.Helper()
	task := append(like, switchyard.Task{JSON: true})[0]
	task.Kind, task.Payload = kind, []byte(s.json(payload))
	added, err := s.client.Add(s.Context(), queue, task)
	require.NoError(s, err)
	return added.ID
}

// gate returns the payload of a task of the kind "wait", and what lets it end.
func (s *scene) gate() (payload object, open func()) {
	file := filepath.Join(s.TempDir(), "open")
	return object{"file": file}, func() { require.NoError(s, os.WriteFile(file, nil, 0o600)) }
}

func (s *scene) get(id string) *switchyard.TaskInfo {
	s.Helper()
	task, err := s.client.Get(s.Context(), queue, id)
	require.NoError(s, err)
	return task
}

func (s *scene) until(id, what string, ok func(*switchyard.TaskInfo) bool) (task *switchyard.TaskInfo) {
	s.Helper()
	await.NoError(s, "the task "+what, func() error {
		if task = s.get(id); !ok(task) {
			return fmt.Errorf("%s is %v, with attempts %+v", task.Kind, task.State, task.Attempts)
		}
		return nil
	})
	return task
}

func (s *scene) ended(id string) *switchyard.TaskInfo {
	s.Helper()
	return s.until(id, "has ended", hasEnded)
}

func hasEnded(task *switchyard.TaskInfo) bool {
	return slices.Contains([]switchyard.TaskState{switchyard.TaskCompleted, switchyard.TaskDead, switchyard.TaskCancelled}, task.State)
}

// running waits until the handler has announced itself, and returns the ID of its process.
func (s *scene) running(id string) string {
	s.Helper()
	return s.until(id, "has progress", func(task *switchyard.TaskInfo) bool { return task.Progress != nil }).Progress.Text
}

// ends waits for the end of a task, and checks it.
func (s *scene) ends(id string, state switchyard.TaskState, attempts int) *switchyard.TaskInfo {
	s.Helper()
	s.ended(id)
	return s.is(id, state, attempts)
}

func (s *scene) is(id string, state switchyard.TaskState, attempts int) *switchyard.TaskInfo {
	s.Helper()
	task := s.get(id)
	require.Equal(s, fmt.Sprint(state, " after ", attempts), fmt.Sprint(task.State, " after ", task.Attempt), "%+v", task.Attempts)
	return task
}

func (s *scene) describe() *switchyard.QueueDescription {
	s.Helper()
	description, err := s.client.Queues().Describe(s.Context(), queue)
	require.NoError(s, err)
	return description
}

// polled waits until a poll is waiting at the server, or until none is.
func (s *scene) polled(want bool) {
	s.Helper()
	await.True(s, fmt.Sprint("a poll is waiting: ", want), func() bool {
		return slices.ContainsFunc(s.describe().Pollers, func(p switchyard.Poller) bool { return p.Waiting > 0 }) == want
	})
}

// holds checks that exactly these tasks are waiting.
func (s *scene) holds(ids ...string) {
	s.Helper()
	var found []string
	for task, err := range s.client.Tasks(s.Context(), queue, switchyard.TaskFilter{}, switchyard.ListOptions{}) {
		require.NoError(s, err)
		found = append(found, task.ID)
	}
	require.ElementsMatch(s, ids, found)
}
