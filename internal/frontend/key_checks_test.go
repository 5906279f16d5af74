package frontend

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/frontend/method"
)

// parsed fills m from text, in which ID stands for an id and LONG for a key that is too long.
func parsed[M proto.Message](t *testing.T, m M, text string) M {
	text = strings.NewReplacer("ID", `id: "01968d5c-1f2a-7b3c-8d4e-5f6a7b8c9d0e"`, "LONG", `"`+strings.Repeat("k", 256)+`"`).Replace(text)
	require.NoError(t, prototext.Unmarshal([]byte(text), m))
	return m
}

// restricted returns a frontend whose caller has rights on the queues that are named after them.
func restricted() (*Frontend, *access.Identity) {
	id := &access.Identity{Grants: []access.Grant{
		{Rights: access.Add, Namespace: "*", Queues: []string{"add"}},
		{Rights: access.Read, Namespace: "*", Queues: []string{"read"}},
		{Rights: access.Manage, Namespace: "*", Queues: []string{"manage*"}},
		{Rights: access.Payloads, Namespace: "*", Queues: []string{"manage-payloads"}},
	}}
	f := &Frontend{identify: func(context.Context) (*access.Identity, error) { return id, nil }}
	f.SetLimits(api.DefaultLimits())
	return f, id
}

func TestAdd_keysUniqueValuesAndDependenciesAreChecked(t *testing.T) {
	f, id := restricted()
	c := call{f: f, identity: id}
	for want, tasks := range map[string][]string{
		"": {
			`key: "a" max_attempts: -1 retry {no_backoff: true}`, `batch_size: -1`, `batch {ID queue: "add"}`, `on_failure {kind: "h" queue: "add"}`,
			`unique {value: "v" window {seconds: 1}}`, `unique {value: "v" mode: MODE_DEBOUNCE debounce {seconds: 1}}`,
			`after: [{ID queue: "q"}, {ID queue: "add"}, {ID queue: "read"}]`,
		},
		reason.InvalidKey: {`key: LONG`, `after {ID key: LONG}`},
		reason.InvalidUnique: {
			`unique {}`, `unique {value: LONG}`, `unique {value: "v" mode: 9}`, `unique {value: "v" window {}}`,
			`unique {value: "v" mode: MODE_REPLACE until_started: true}`, `unique {value: "v" until_started: true window {seconds: 1}}`,
			`unique {value: "v" debounce {seconds: 1}}`, `unique {value: "v" mode: MODE_DEBOUNCE}`,
			`unique {value: "v" mode: MODE_DEBOUNCE debounce {seconds: 2} max_delay {seconds: 1}}`,
		},
		reason.InvalidDependency: {
			`batch_size: -2`, `ID after {ID queue: "q"}`, `after {ID} batch {ID}`,
			`batch {ID} unique {value: "v"}`, `batch_size: 1 unique {value: "v"}`, strings.Repeat(`after {} `, api.MaxDependencies+1),
		},
		reason.InvalidTaskID:      {`after {}`, `batch {id: "x"}`},
		reason.InvalidQueueName:   {`after {ID queue: "_x"}`},
		reason.InvalidRetryPolicy: {`retry {no_backoff: true multiplier: 2}`},
		reason.AccessDenied:       {`after {ID queue: "manage"}`, `batch {ID queue: "read"}`, `on_failure {kind: "h" queue: "read"}`},
	} {
		for _, task := range tasks {
			err := c.checkAdd(&v1.AddTasksRequest{Queue: "q"}, parsed(t, &v1.TaskSpec{}, `kind: "k" `+task))
			assert.Equal(t, want, reason.Of(err), task)
		}
	}
	assert.Equal(t, errConstrainedSticky, c.checkAdd(&v1.AddTasksRequest{Queue: "q", StickyWorker: "w"}, &v1.TaskSpec{Kind: "k", Key: "a"}))

	twice := parsed(t, &v1.TaskSpec{}, `kind: "k" after: [{ID}, {ID queue: "q"}]`)
	assert.NoError(t, c.checkAdd(&v1.AddTasksRequest{Queue: "q"}, twice))
	assert.Len(t, twice.GetAfter(), 1, "a parent that is named twice counts once")
}

func TestAdd_aProducerCannotMarkATaskAsADeadLetter(t *testing.T) {
	f, id := restricted()
	c := call{f: f, identity: id}
	task := &v1.TaskSpec{Kind: "k", Headers: map[string]string{api.HeaderDeadLetter: "true", "own": "header"}}
	assert.NoError(t, c.checkAdd(&v1.AddTasksRequest{Queue: "q"}, task))
	assert.Equal(t, map[string]string{"own": "header"}, task.GetHeaders())
}

func TestCheckConfig_concurrencyAndRetention(t *testing.T) {
	l := limits{Limits: api.DefaultLimits()}
	for want, configs := range map[string][]string{
		"": {`concurrency: 0 key_concurrency: 1 key_overrides {key: "a"} dead_max_age {seconds: 1} dead_letter_queue: "d"`},
		reason.InvalidConcurrency: {
			`concurrency: -1`, `key_concurrency: -1`, `key_overrides {key: "a" concurrency: -1}`,
			`key_overrides: [{key: "a"}, {key: "a"}]`, strings.Repeat(`key_overrides {} `, api.MaxKeyOverrides+1),
		},
		reason.InvalidKey:       {`key_overrides {}`, `key_overrides {key: LONG}`},
		reason.InvalidLimit:     {`max_length: -1`, `dead_max_count: -1`},
		reason.InvalidDuration:  {`dead_max_age {}`},
		reason.InvalidQueueName: {`dead_letter_queue: "a b"`},
	} {
		for _, config := range configs {
			assert.Equal(t, want, reason.Of(l.checkConfig(parsed(t, &v1.QueueConfig{}, config))), config)
		}
	}
}

func TestAuthorize_movingTasksNeedsRightsOnBothQueues(t *testing.T) {
	f, _ := restricted()
	for _, c := range []struct{ from, to, want string }{
		{"manage", "", ""},
		{"manage-payloads", "add", ""},
		{"manage", "add", reason.AccessDenied},
		{"manage-payloads", "read", reason.AccessDenied},
	} {
		config := &v1.QueueConfig{DeadLetterQueue: c.to}
		for m, req := range map[string]any{
			"CreateQueue":      &v1.CreateQueueRequest{Queue: c.from, Config: config},
			"UpdateQueue":      &v1.UpdateQueueRequest{Queue: c.from, Config: config},
			"RedriveDeadTasks": &v1.RedriveDeadTasksRequest{Queue: c.from, ToQueue: c.to},
			"UpdateTasks":      &v1.UpdateTasksRequest{Queue: c.from, ToQueue: c.to},
		} {
			_, err := f.authorize(t.Context(), method.Named(m), req)
			assert.Equal(t, c.want, reason.Of(err), "%T %v", req, c)
		}
	}
}

func TestAuthorize_aFailureHandlerNeedsTheRightToAddToItsQueue(t *testing.T) {
	f, id := restricted()
	id.Grants[0].Rights |= access.Manage
	for queue, want := range map[string]string{"": "", "add": "", "read": reason.AccessDenied} {
		task := &v1.TaskSpec{Kind: "k", OnFailure: &v1.FailureHandler{Kind: "h", Queue: queue}}
		_, err := f.authorize(t.Context(), method.Named("PutSchedule"), &v1.PutScheduleRequest{Queue: "add", Spec: &v1.ScheduleSpec{Task: task}})
		assert.Equal(t, want, reason.Of(err), queue)
	}
}
