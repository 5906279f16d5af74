package upgrade

import (
	"context"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/steps"
	"github.com/switchyard-dev/switchyard/values"
)

// Encrypted and offloaded values are the work of an SDK, so the Go SDK writes them when a release is recorded, and reads them
// ever after. Nothing in this file that shapes a stored value or a journal may change.

const (
	valueKeys = "stored:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
	// secret is only encrypted. A document is offloaded too.
	secret       = "Zoë's secret"
	offloadAbove = 200
)

var document = strings.Repeat(secret, 20)

// encodedValues names the tasks with such values, and is the store of those that were offloaded.
type encodedValues struct {
	Tasks     []encodedTask     `json:"tasks"`
	Offloaded map[string][]byte `json:"offloaded"`
	mu        sync.Mutex
}

// encodedTask is a task whose payload is Text, as a JSON string.
type encodedTask struct {
	queue
	ID   string `json:"id"`
	Kind string `json:"kind"`
	Text string `json:"text"`
}

func newEncodedValues() *encodedValues {
	return &encodedValues{Offloaded: map[string][]byte{}}
}

func (e *encodedValues) Put(_ context.Context, name string, data []byte) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.Offloaded[name] = data
	return nil
}

func (e *encodedValues) Get(_ context.Context, name string) ([]byte, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	data, ok := e.Offloaded[name]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return data, nil
}

// dialWithCodecs returns a client that refuses plain values.
func (n *node) dialWithCodecs(namespace string, e *encodedValues) *switchyard.Client {
	encryption, err := values.Encryption(valueKeys, values.EncryptionOptions{RefusePlain: true})
	require.NoError(n.t, err)
	options := []switchyard.DialOption{
		switchyard.WithNamespace(namespace),
		switchyard.WithValueCodecs(encryption, values.Offload(e, values.OffloadOptions{Above: offloadAbove})),
	}
	if n.Key != "" {
		options = append(options, switchyard.WithAPIKey(n.Key))
	}
	client, err := switchyard.Dial(n.Addr, options...)
	require.NoError(n.t, err)
	return client
}

// collect gets its payload back from a checkpoint, a step, a child, a signal and a message. The release runs it up to the
// wait for "go", so fresh is what its step returns only if the journal has lost it.
func collect(ctx context.Context, job *switchyard.Job, text, fresh string) (texts []string, err error) {
	fromStep, err := steps.Run(ctx, "read", func(ctx context.Context) (string, error) {
		return fresh, job.SetCheckpoint(ctx, switchyard.TextValue(fresh))
	})
	if err != nil {
		return nil, err
	}
	child, err := switchyard.NewTask("echo", text)
	if err != nil {
		return nil, err
	}
	fromChild, err := steps.Gather[string](ctx, "ask", job.Ref().Queue, child)
	if err != nil {
		return nil, err
	}
	fromSignal, _, err := steps.Receive[string](ctx, "early", time.Hour)
	if err != nil {
		return nil, err
	}
	if _, _, err := steps.Receive[bool](ctx, "go", 50*365*24*time.Hour); err != nil {
		return nil, err
	}
	message, err := steps.NextMessage[string](ctx, "listen", 0, "chat")
	if err != nil || message == nil {
		return nil, err
	}
	return []string{string(job.Checkpoint().Data), fromStep, fromChild[0], fromSignal, message.Value}, nil
}

// workWithCodecs runs a worker until it is stopped. Only that of the release is the first to run a step.
func (n *node) workWithCodecs(client *switchyard.Client, q queue, first bool) (stop func()) {
	mux := switchyard.NewMux()
	switchyard.HandleResult(mux, "echo", func(_ context.Context, _ *switchyard.Job, text string) (string, error) {
		assert.True(n.t, first, "a completed task runs again")
		return text, nil
	})
	switchyard.HandleResult(mux, "collect", func(ctx context.Context, job *switchyard.Job, text string) ([]string, error) {
		if first {
			return collect(ctx, job, text, text)
		}
		return collect(ctx, job, text, "the step has run again")
	})
	ctx, cancel := context.WithCancel(n.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		assert.NoError(n.t, switchyard.NewWorker(client, q.Queue, mux, switchyard.WorkerOptions{}).Run(ctx))
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// encoded leaves a completed and a suspended task whose values are encrypted, and two more whose values are offloaded too.
func (f *filler) encoded(namespace string) {
	client := f.dialWithCodecs(namespace, f.Encoded)
	defer client.Close()
	ctx := f.t.Context()
	for name, text := range map[string]string{"encrypted": secret, "offloaded": document} {
		q := f.create(namespace, name, keptForAges)
		add := func(kind string) switchyard.TaskRef {
			added, err := switchyard.AddJSON(ctx, client, q.Queue, kind, text)
			require.NoError(f.t, err)
			f.Encoded.Tasks = append(f.Encoded.Tasks, encodedTask{queue: q, ID: added.ID, Kind: kind, Text: text})
			f.question("TaskService/GetTask", q.request(`"id":%q`, added.ID))
			return added.Ref()
		}
		echo := add("echo")
		run := add("collect")
		require.NoError(f.t, client.Signal(ctx, run, "early", text))
		_, err := client.Send(ctx, run, "chat", text)
		require.NoError(f.t, err)

		stop := f.workWithCodecs(client, q, true)
		f.reaches(&task{queue: q, ID: echo.ID}, v1.TaskState_TASK_STATE_COMPLETED)
		await.True(f.t, "the run waits for its last signal", func() bool {
			t := f.call("TaskService/GetTask", q.request(`"id":%q`, run.ID)).(*v1.GetTaskResponse).Task
			return t.State == v1.TaskState_TASK_STATE_HELD && t.GetStep() == "go"
		})
		stop()
		f.question("StepService/ListSteps", q.request(`"id":%q`, run.ID))
	}
	require.NotEmpty(f.t, f.Encoded.Offloaded)
}

// readEncoded lets today's SDK read the values, and finish the runs. e may be nil.
func (n *node) readEncoded(e *encodedValues) {
	if e == nil {
		return
	}
	for _, t := range e.Tasks {
		n.readEncodedTask(e, t)
	}
}

func (n *node) readEncodedTask(e *encodedValues, t encodedTask) {
	ctx, cancel := context.WithTimeout(n.t.Context(), await.Limit)
	defer cancel()
	client := n.dialWithCodecs(t.Namespace, e)
	defer client.Close()
	what := fmt.Sprintf("%s in %v", t.Kind, t.queue)
	info, err := client.Get(ctx, t.Queue, t.ID)
	require.NoError(n.t, err, what)
	assert.JSONEq(n.t, encode(t.Text), string(info.Payload), what)

	switch t.Kind {
	case "echo":
		assert.JSONEq(n.t, encode(t.Text), string(info.Result.Data), what)
	case "collect":
		run := switchyard.TaskRef{Queue: t.Queue, ID: t.ID}
		require.NoError(n.t, client.Signal(ctx, run, "early", t.Text), "the digest shows that it is the same signal")
		require.ErrorIs(n.t, client.Signal(ctx, run, "early", "another"), switchyard.ErrSignalExists)
		require.NoError(n.t, client.Signal(ctx, run, "go", true))
		defer n.workWithCodecs(client, t.queue, false)()
		info, err = client.Await(ctx, run)
		require.NoError(n.t, err, what)
		assert.JSONEq(n.t, encode([]string{t.Text, t.Text, t.Text, t.Text, t.Text}), string(info.Result.Data), what)
	}
}
