package queuefile

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/input"
)

// leaves returns the paths of the fields of a message, as an update mask has them.
func leaves(m protoreflect.MessageDescriptor, prefix string, skip []string) (paths []string) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		switch path := prefix + f.TextName(); {
		case slices.Contains(skip, path):
		case f.Message() != nil && f.Cardinality() != protoreflect.Repeated && f.Message().ParentFile().Package() == m.ParentFile().Package():
			paths = append(paths, leaves(f.Message(), path+".", skip)...)
		default:
			paths = append(paths, path)
		}
	}
	return paths
}

func assertCovered[M proto.Message](t *testing.T, m M, keys []key[M], skip ...string) {
	for _, path := range leaves(m.ProtoReflect().Descriptor(), "", skip) {
		assert.True(t, slices.ContainsFunc(keys, func(k key[M]) bool { return slices.Contains(k.paths, path) }), "%s has no key in the file", path)
	}
}

func TestKeys_coverEveryFieldOfQueuesAndSchedules(t *testing.T) {
	assertCovered(t, &v1.QueueConfig{}, queueKeys)
	// The task of a schedule cannot have these.
	assertCovered(t, &v1.ScheduleSpec{}, scheduleKeys, "task.id", "task.run_at", "task.delay", "task.after", "task.batch", "task.batch_size",
		"task.ignore_failed_dependencies", "task.journal", "task.relayed")
	assert.Equal(t, []string{"key", "weight", "rate_limit"}, leaves((&v1.FairnessKey{}).ProtoReflect().Descriptor(), "", nil))
	assert.Equal(t, []string{"key", "concurrency"}, leaves((&v1.KeyOverride{}).ProtoReflect().Descriptor(), "", nil))
	assert.Equal(t, []string{"window", "rate"}, leaves((&v1.QueueScaling_Rule{}).ProtoReflect().Descriptor(), "", nil))
}

func declared(t *testing.T, text string) *v1.DeclaredQueue {
	d := &v1.DeclaredQueue{Name: "q", Config: &v1.QueueConfig{}}
	more := &v1.DeclaredQueue{}
	require.NoError(t, prototext.Unmarshal([]byte(text), more))
	proto.Merge(d, more)
	return d
}

// assertReadsBack checks both forms of a file, after the decoding that every file passes.
func assertReadsBack(t *testing.T, d *v1.DeclaredQueue) {
	f := &File{Queues: []*v1.DeclaredQueue{d}}
	asYAML, err := f.YAML()
	require.NoError(t, err)
	asJSON, err := f.JSON()
	require.NoError(t, err)
	safe, err := cli.EncodeJSON(asJSON, "", "  ")
	require.NoError(t, err)
	for _, written := range [][]byte{asYAML, []byte(safe)} {
		text, err := input.Text(written)
		require.NoError(t, err)
		read, err := Parse(text)
		require.NoError(t, err, text)
		require.True(t, proto.Equal(d, read.Queues[0]), "%s\ngives %v", text, read.Queues[0])
	}
}

func TestFile_readsBackEveryKeyThatItWrites(t *testing.T) {
	const retry = "retry{initial_backoff{nanos:1500000} max_backoff{seconds:5400} multiplier:1.234 jitter:0 no_backoff:true}"
	d := declared(t, `config{max_attempts:-1 partitions:1000 lease_time{seconds:600} time_to_live{seconds:864000} timeout{seconds:3610}
		keep_result{seconds:10} keep_completed{} keep_completed_bytes:3145728 `+retry+`
		scaling{mode:MODE_OFF min_partitions:1 max_partitions:9 fixed_partitions:2 up{window{seconds:10} rate:4000} up{window{seconds:10} rate:1.125}
			down{window{seconds:300} rate:1} backlog_base:9 backlog_reset:4 backlog_cap:9007199254740993}
		rate_limit:0.016666666666666666 rate_burst:3 key_rate_limit:0 fairness_keys{weight:0.001 rate_limit:1e9} fairness_keys{key:"<<" rate_limit:0}
		concurrency:0 key_concurrency:2 key_overrides{key:"010" concurrency:0} ordered:true skip_dead:true dead_max_age{seconds:1} dead_max_count:5
		dead_letter_queue:"no" limit_dead_runs:true max_length:7 drop_oldest:true max_dependents:8 limit:"on" breaker:true}
		schedules{name:"1e3" spec{cron:"*/5 * * * *" time_zone:"America/Port-au-Prince" every{seconds:60} start_at{nanos:1} end_at{seconds:4000000000}
			jitter{} missed:MISSED_ALL grace{seconds:2} max_missed:3 overlap:OVERLAP_REPLACE
			task{kind:"null" payload:"\xff\x00" headers{key:"a: b" value:""} key:"~" priority:1 fairness_key:"true" fairness_weight:0.1 children_inherit:true
				cost{key:"tokens" value:0.5} cost{key:"1" value:0}
				max_attempts:2 time_to_live{seconds:1} lease_time{seconds:2} timeout{seconds:3} keep_result{seconds:4} keep_completed{} `+retry+`
				unique{value:"u" mode:MODE_DEBOUNCE debounce{seconds:1} max_delay{seconds:2}}
				on_failure{kind:"k" queue:"f" on_cancel:true max_attempts:-1 lease_time{seconds:1} timeout{seconds:2} `+retry+`}}}}
		schedules{name:"b" spec{task{kind:"default" payload:"{\"a\": 1}" unique{value:"u" mode:MODE_KEEP_FIRST until_started:true window{seconds:1}}}}}
		schedules{name:"c" spec{task{kind:"k" payload:"1" json_bytes:true unique{value:"u" mode:MODE_REPLACE}}}}
		schedules{name:"d" spec{task{kind:"k" payload:"[]" payload_format:PAYLOAD_FORMAT_JSON unique{value:"u" mode:MODE_RUN_AGAIN}}}}
		schedules{name:"e" spec{task{kind:"k" payload_format:PAYLOAD_FORMAT_TEXT}}}`)
	assertReadsBack(t, d)
	for _, k := range queueKeys {
		assert.NotNil(t, k.write(d.Config), "the sample lacks %s", k.name)
	}
	for _, k := range scheduleKeys {
		assert.True(t, slices.ContainsFunc(d.Schedules, func(s *v1.DeclaredSchedule) bool { return k.write(s.Spec) != nil }), "the sample lacks %s", k.name)
	}
}

func FuzzFile_keepsUsersText(f *testing.F) {
	for _, text := range []string{"no", "010", "1e3", "2030-01-01", " a ", "a\r\nb\n", "\t", "a #b", `it's "so"`, "\u00a0x", "\ufeff", "\u0085\u2028\x7f",
		"😀\U000e0001", "- a", "*a", "<<", "---", `["a"]`, "\xc3", strings.Repeat("long ", 150)} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		task := &v1.TaskSpec{Kind: "k", Payload: []byte(text)}
		if utf8.ValidString(text) && len(text) < 160 {
			task.Headers = map[string]string{text: text}
		}
		assertReadsBack(t, &v1.DeclaredQueue{Name: "q", Config: &v1.QueueConfig{},
			Schedules: []*v1.DeclaredSchedule{{Name: "s", Spec: &v1.ScheduleSpec{Task: task}}}})
		_, _ = Parse(text) // It must not panic either.
	})
}

func TestParse_letsTheKeyDecideWhatAValueMeans(t *testing.T) {
	for _, c := range [][2]string{
		{"queues:\n  q:\n", ""},
		{"---\nqueues:\n  q: {ordered: no, max-attempts: 010, max-length: 1e3, scaling: on, dead-letter-queue: no}\n---\n",
			`config{max_attempts:10 max_length:1000 scaling{mode:MODE_ON} dead_letter_queue:"no"}`},
		{"queues: {q: {concurrency: none, rate-limit: 120/m, ttl: 0, keep-completed: 0, scale-up: [1m=5]}}",
			"config{rate_limit:2 keep_completed{} scaling{up{window{seconds:60} rate:5}}}"},
		{"x-a: &a {max-attempts: 2, partitions: &n 3}\nx-b: &b {partitions: 9, rate-burst: 1}\nqueues:\n  q:\n    max-attempts: 4\n    <<: [*a, *b]\n    max-length: *n",
			"config{max_attempts:4 partitions:3 rate_burst:1 max_length:3}"},
		{"queues: {q: {schedules: {s: {payload: 010, kind: 1e3, on-cancel: off}}}}", `schedules{name:"s" spec{task{kind:"1e3" payload:"010"}}}`},
		{`queues: {q: {schedules: {s: {payload: {z: no, n: 12345678901234567890, q: "1", t: True, l: [~, 1.50, a<b, 2030-01-01]}}}}}`,
			`schedules{name:"s" spec{task{kind:"default" json_bytes:true
				payload:'{"z":"no","n":12345678901234567890,"q":"1","t":true,"l":[null,1.50,"a<b","2030-01-01"]}'}}}`},
		{"queues: {q: {schedules: {s: {start-at: 1970-01-01 02:00, time-zone: europe/berlin}}}}",
			`schedules{name:"s" spec{time_zone:"Europe/Berlin" start_at{seconds:3600} task{kind:"default"}}}`},
	} {
		f, err := Parse(c[0])
		require.NoError(t, err, c[0])
		assert.True(t, proto.Equal(declared(t, c[1]), f.Queues[0]), "%s\ngives %v", c[0], f.Queues[0])
	}
}

func TestParse_namesTheLineOfAMistake(t *testing.T) {
	const queue, schedule = "queues:\n  q:\n    ", "queues:\n  q:\n    schedules:\n      s:\n        "
	bomb := "x-0: &a0 " + strings.Repeat("x", 1<<16) + "\n"
	for _, n := range []string{"01", "12", "23", "34"} {
		bomb += "x-" + n[1:] + ": &a" + n[1:] + " [" + strings.Repeat("*a"+n[:1]+",", 10) + "]\n"
	}
	for _, c := range [][2]string{
		{"# nothing\n", "the file is empty"},
		{"- q\n", `line 1: the file must begin with "queues:"`},
		{"namespace: a\n", `line 1: the file has no "queues:"`},
		{"queues: {}\nmails: {}\n", `line 2: "mails" is not a section`},
		{"queues:\n  - name: q\n", "line 1: queues must be followed by indented lines"},
		{"queues: {}\n---\nqueues: {}\n", "the second begins at line 2"},
		{"queues:\n  q:\n  q:\n", `line 3: "q" is repeated; it is also in line 2`},
		{"queues:\n  p:\n    ttl: 1h\n  q:\n    ttl: 1h\n   ordered: true\n  r:\n", "line 6: did not find expected key"},
		{"queues:\n\tq:\n", "line 2 is indented with a tab"},
		{"queues:\n  q: *missing\n", "line 2 has the alias *missing"},
		{"queues: &a\n  q: *a\n", "an alias refers to itself"},
		{bomb, "with its aliases expanded"},
		{queue + "ttl: 1h\n    ttl: 2h", `line 4: "ttl" is repeated`},
		{queue + "max_attempts: 3", `line 3: "max_attempts" is not a setting of "q"; did you mean "max-attempts"?`},
		{queue + "paused: true", "line 3: a file neither pauses nor resumes"},
		{queue + "ttl: 60", "line 3: ttl must be"},
		{queue + "ttl:", "line 3: ttl has no value"},
		{queue + "ttl: [1h]", "line 3: ttl must be a single value"},
		{queue + "ttl: !env TTL", "line 3: the tag !env is not supported"},
		{queue + "concurrency: 1.5", `or "none"`},
		{queue + "fairness-weight:\n      a: 0", "line 4: a must have a weight greater than 0"},
		{queue + "scale-up: often", "line 3: scale-up takes WINDOW=RATE"},
		{schedule + "cron: */5 * * * *", "line 5 has a value that begins with *"},
		{schedule + "cron: @daily", "line 5 has a value that begins with @"},
		{schedule + "start-at: 2030-01-01", "line 5: start-at must be"},
		{schedule + "payload:\n          zip: 01234", "line 6: 01234 is not a number in JSON"},
		{schedule + "payload: a\n        payload-base64: YQ==", "line 6: use payload or payload-base64"},
		{schedule + "unique-mode: replace", "line 5: unique-mode needs unique"},
		{schedule + "unique-mode: replace\n        debounce: 1s", "line 5: use unique-mode or debounce"},
	} {
		_, err := Parse(c[0])
		assert.ErrorContains(t, err, c[1])
	}
}

func TestFind_leadsFromTheServersFieldToTheLine(t *testing.T) {
	f, err := Parse("queues:\n  q:\n    backoff: 1s\n    max-backoff: 1s\n    fairness-limit: {a: 1}\n    schedules:\n      s:\n        jitter: 1s\n        backoff-jitter: 1\n")
	require.NoError(t, err)
	assert.Equal(t, Place{4, "max-backoff"}, f.Find("q", "", "config.retry.max_backoff"))
	assert.Equal(t, Place{5, "fairness-limit"}, f.Find("q", "", "fairness_keys.rate_limit"))
	assert.Equal(t, Place{Line: 2}, f.Find("q", "", "ordered"))
	assert.Equal(t, Place{8, "jitter"}, f.Find("q", "s", "jitter"))
	assert.Equal(t, Place{9, "backoff-jitter"}, f.Find("q", "s", "retry.jitter"))
	assert.Equal(t, Place{Line: 7}, f.Find("q", "s", ""))
}

func TestFile_readsBackItsLimits(t *testing.T) {
	f, err := Parse("limits: {no: {rate: {tokens: [1M/d, 600k/m], 1: 2.5/90s}, concurrency: 0, breaker: yes}}")
	require.NoError(t, err)
	require.Len(t, f.Limits[0].Config.Rates, 3)
	asYAML, err := f.YAML()
	require.NoError(t, err)
	asJSON, err := f.JSON()
	require.NoError(t, err)
	for _, written := range [][]byte{asYAML, asJSON} {
		read, err := Parse(string(written))
		require.NoError(t, err, string(written))
		assert.Equal(t, "no", read.Limits[0].Name)
		assert.ElementsMatch(t, cli.Map(f.Limits[0].Config.Rates, cli.QuotaText), cli.Map(read.Limits[0].Config.Rates, cli.QuotaText))
		assert.Empty(t, LimitDifferences(f.Limits[0].Config, read.Limits[0].Config))
	}
}

func TestParse_refusesALimitThatTheServerWould(t *testing.T) {
	for settings, problem := range map[string]string{
		"{}":                        "would limit nothing",
		"{rates: {a: 1/s}}":         `did you mean "rate"`,
		"{rate: 5/s}":               "name: value",
		"{rate: {a: 5}}":            "an amount and a period",
		"{rate: {a: []}}":           "has no value",
		"{rate: {a b: 5/s}}":        "is not the name of a rate",
		"{rate: {a: [5/m, 6/60s]}}": "two amounts for the same period",
		"{concurrency: -1}":         "negative",
	} {
		_, err := Parse("limits: {l: " + settings + "}")
		assert.ErrorContains(t, err, problem, settings)
	}
}
