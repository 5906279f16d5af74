package warnings

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

var usualRetry = rows.RetryPolicy{Initial: time.Second, Max: time.Hour, Multiplier: 2}

func pathsOf(warnings []*v1.SettingWarning) string {
	var paths []string
	for _, w := range warnings {
		paths = append(paths, w.Path)
	}
	return strings.Join(paths, " ")
}

func TestOfQueue_namesTheSettingsThatHaveNoEffect(t *testing.T) {
	const up, down = "up{window{seconds:60} rate:9} ", "down{window{seconds:60} rate:1} "
	for _, c := range [][2]string{
		{"", ""},
		{"rate_burst:5", "rate_burst"},
		{"rate_burst:5 rate_limit:0 key_rate_limit:3", ""},
		{"rate_limit:2 key_rate_limit:3", "key_rate_limit"},
		{`fairness_keys{key:"a"}`, "fairness_keys"},
		{`fairness_keys{key:"a" rate_limit:0}`, ""},
		{`ordered:true key_concurrency:2 key_overrides{key:"a" concurrency:2}`, "key_concurrency key_overrides"},
		{`ordered:true key_concurrency:0 key_overrides{key:"a" concurrency:1}`, ""},
		{"concurrency:2 key_concurrency:3", "key_concurrency"},
		{"concurrency:0 key_concurrency:3", ""},
		{"drop_oldest:true", "drop_oldest"},
		{"drop_oldest:true max_length:5", ""},
		{"keep_completed_bytes:9", ""},
		{"keep_completed_bytes:9 keep_completed{}", "keep_completed_bytes"},
		{`dead_letter_queue:"d" dead_max_age{seconds:9} dead_max_count:9`, "dead_max_age dead_max_count"},
		{`dead_letter_queue:"d" dead_max_count:9 limit_dead_runs:true`, ""},
		{`dead_letter_queue:"d" limit_dead_runs:true`, "limit_dead_runs"},
		{"dead_max_count:9 limit_dead_runs:true", "limit_dead_runs"},
		{"max_attempts:1 retry{jitter:0}", "retry"},
		{"max_attempts:1 retry{}", ""},
		{"retry{initial_backoff{seconds:7200}}", "retry.initial_backoff"},
		{"retry{initial_backoff{seconds:7200} max_backoff{seconds:7200}}", ""},
		{"retry{initial_backoff{seconds:3600} multiplier:3}", "retry.multiplier"},
		{"retry{max_backoff{seconds:60} multiplier:1}", "retry.max_backoff"},
		{"lease_time{seconds:60} timeout{seconds:59}", "lease_time"},
		{"timeout{seconds:5}", ""},
		{`rate_limit:1 fairness_keys{key:"a" rate_limit:100}`, "fairness_keys"},
		{`concurrency:2 key_overrides{key:"a" concurrency:10}`, "key_overrides"},
		{"scaling{backlog_cap:100}", ""},
		{"scaling{backlog_cap:100 fixed_partitions:4}", ""},
		{"partitions:1 scaling{backlog_cap:100}", "scaling.backlog_cap"},
		{"partitions:2 scaling{backlog_cap:100 fixed_partitions:4}", "partitions"},
		{"scaling{mode:MODE_SHADOW backlog_cap:100}", "scaling.backlog_cap"},
		{"scaling{min_partitions:2 fixed_partitions:3 " + up + "}", "scaling.min_partitions scaling.fixed_partitions scaling.up"},
		{"scaling{mode:MODE_OFF max_partitions:2 backlog_base:9}", "scaling.max_partitions scaling.backlog_base"},
		{"scaling{mode:MODE_SHADOW max_partitions:2 " + up + down + "}", ""},
		{"scaling{mode:MODE_ON fixed_partitions:3 max_partitions:9 backlog_cap:9}", "scaling.max_partitions"},
		{"scaling{mode:MODE_ON max_partitions:1 " + up + down + "}", "scaling.up scaling.down"},
		{"scaling{mode:MODE_ON " + up + "}", "scaling.up"},
		{"scaling{mode:MODE_ON " + down + "}", "scaling.down"},
		{"partitions:2 scaling{mode:MODE_ON fixed_partitions:3}", "partitions"},
		{"partitions:100 scaling{mode:MODE_ON}", "partitions"},
		{"partitions:8 scaling{mode:MODE_ON}", ""},
	} {
		config := &v1.QueueConfig{}
		require.NoError(t, prototext.Unmarshal([]byte(c[0]), config))
		assert.Equal(t, c[1], pathsOf(OfQueue(config, Facts{Retry: usualRetry, KeepCompleted: time.Hour})), c[0])
	}
	assert.Equal(t, "keep_completed_bytes", pathsOf(OfQueue(&v1.QueueConfig{KeepCompletedBytes: 9}, Facts{})), "the server keeps nothing")
}

func TestOfQueue_blamesNobodyForThePartitionsThatScalingHasSet(t *testing.T) {
	config := &v1.QueueConfig{Partitions: 1, Scaling: &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, MinPartitions: 2}}
	assert.Empty(t, OfQueue(config, Facts{Scaled: true}))
	assert.Equal(t, "partitions", pathsOf(OfQueue(config, Facts{Scaled: true, Changed: []string{"partitions"}})))
}

func TestOfTask_namesTheOptionsThatHaveNoEffect(t *testing.T) {
	for _, c := range []struct {
		task  string
		retry *rows.RetryPolicy
		paths string
	}{
		{"ignore_failed_dependencies:true", nil, "ignore_failed_dependencies"},
		{"ignore_failed_dependencies:true batch_size:-1", nil, ""},
		{"children_inherit:true", nil, "children_inherit"},
		{"children_inherit:true priority:1", nil, ""},
		{"max_attempts:1 retry{multiplier:3}", nil, "retry"},
		{"retry{initial_backoff{seconds:7200}}", nil, ""},
		{"retry{initial_backoff{seconds:7200}}", &usualRetry, "retry.initial_backoff"},
		{"retry{multiplier:3}", &rows.RetryPolicy{Initial: rows.NoBackoff}, "retry"},
		{"retry{initial_backoff{seconds:2}}", &rows.RetryPolicy{Initial: rows.NoBackoff}, ""},
		{"on_failure{max_attempts:1 retry{jitter:1} lease_time{seconds:9} timeout{seconds:1}}", nil, "on_failure.retry on_failure.lease_time"},
	} {
		task := &v1.TaskSpec{}
		require.NoError(t, prototext.Unmarshal([]byte(c.task), task))
		assert.Equal(t, c.paths, pathsOf(OfTask(task, c.retry)), c.task)
	}
}

func TestOfTask_allocatesNothingForAnOrdinaryTask(t *testing.T) {
	task := &v1.TaskSpec{Retry: &v1.RetryPolicy{Multiplier: 3}, OnFailure: &v1.FailureHandler{Kind: "k"}}
	assert.Zero(t, testing.AllocsPerRun(10, func() { OfTask(task, &usualRetry) }))
}

func TestOfQueue_aShorterRetentionSaysWhatStaysAndHowToEraseIt(t *testing.T) {
	const day = 24 * time.Hour
	keep := func(d time.Duration) *v1.QueueConfig { return &v1.QueueConfig{KeepCompleted: durationpb.New(d)} }
	facts := Facts{Retry: usualRetry, KeepCompleted: 7 * day, Changed: []string{"keep_completed"}, Previous: keep(30 * day), Namespace: "shop", Queue: "mail"}
	require.Equal(t, []string{"keep_completed is shorter only for tasks that end after the change. Tasks that had already ended keep their longer time. " +
		"To erase them, run: switchyard task erase mail --history-only --older-than 1d --namespace shop"}, Texts(OfQueue(keep(day), facts)))
	require.NotContains(t, OfQueue(keep(0), facts)[0].Text, "--older-than")
	require.Contains(t, OfQueue(&v1.QueueConfig{}, facts)[0].Text, "--older-than 7d")
	require.Empty(t, OfQueue(keep(31*day), facts))

	facts.SinceChange = 30 * day
	require.Empty(t, OfQueue(keep(day), facts))

	facts = Facts{Retry: usualRetry, KeepCompleted: 7 * day, Changed: []string{"keep_result"}, Previous: &v1.QueueConfig{}}
	require.Equal(t, "keep_result", pathsOf(OfQueue(&v1.QueueConfig{KeepResult: durationpb.New(time.Minute)}, facts)))
}
