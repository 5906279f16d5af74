package upgrade

import (
	"fmt"
	"slices"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
	sqloutbox "github.com/switchyard-dev/switchyard/outbox"
)

func TestOutboxes_ofEveryReleaseAreRelayedWhole(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	t.Parallel()
	for _, commit := range releases.Since(fourth) {
		t.Run(commit, func(t *testing.T) {
			t.Run("as it is", func(t *testing.T) {
				o := openOutbox(t, commit)
				assert.Contains(t, o.status(), "run the migration")
				o.verify()
			})
			t.Run("migrated", func(t *testing.T) {
				o := openOutbox(t, commit)
				o.migrate()
				assert.NotContains(t, o.status(), "run the migration")
				o.verify()
			})
		})
	}
}

// TestStoreOutbox keeps an application's database. Its outbox has rows that the release's relay has rejected, left waiting or
// never seen, and a mark.
func TestStoreOutbox(t *testing.T) {
	needsStoring(t, outboxFile)
	program, err := releases.Program(t.Context(), *store)
	require.NoError(t, err)
	o := newOutbox(t, program, "LIMITS_PAYLOAD_BYTES=1024")
	o.migrate()
	require.True(t, o.firstTime())

	full := queue{Namespace: "default", Queue: "full"}
	o.call("QueueService/CreateQueue", full.request(`"config":{"maxLength":1}`))
	o.call("TaskService/AddTasks", full.request(`"tasks":[{"kind":"k"}]`))
	parent := o.add("full", `NULL`, `{}`, `{}`)
	dependent := o.add("mail", `NULL`, fmt.Sprintf(`{"key":"bob","after":[{"queue":"full","id":%q}]}`, parent.ID), `{"key":"bob"}`)
	dependent.After = []string{parent.ID}
	o.add("mail", `to_json(repeat('x', 2000))`, `{}`, `{}`)
	relay := o.startRelay()
	o.awaitRows("rejected", 1)
	hasOwner := slices.Contains(releases.Since(fifth), *store)
	if hasOwner {
		o.supersede()
		require.NoError(t, pgtest.Query(o.application.URL(), "SELECT store_id FROM switchyard_outbox.owner", &o.owner))
		require.NotEmpty(t, o.owner)
	}
	o.awaitRows("tasks WHERE lane <> queue", 1)
	_, err = relay.Stop(syscall.SIGTERM, await.Limit)
	require.NoError(t, err)

	const options = `"headers":{"name":"Zoë"},"priority":2,"fairnessKey":"tenant","maxAttempts":7,"timeout":"90s"`
	o.add("mail", `'{"to":  "Zoë"}'`, `{"delay":"1s","unique":{"value":"v"},"onFailure":{"kind":"undo"},`+options+`}`,
		`{"payload":`+encode([]byte(`{"to":  "Zoë"}`))+`,`+options+`}`)
	o.add("mail", `NULL`, `{"payload":"AP8KgA=="}`, `{"payload":"AP8KgA=="}`)
	var before []string
	for range 3 {
		event := o.add("accounts", `NULL`, `{"key":"ann","text":"hi"}`, `{"key":"ann"}`)
		event.After = before
		before = []string{event.ID}
	}
	if hasOwner {
		o.addNewOptions()
		o.addEncoded()
	}
	save(t, outboxReportFile, report{Tasks: o.tasks, Encoded: o.encoded, Owner: o.owner}.lines())
	save(t, outboxFile, dump(t, o.application))
}

// supersede leaves a rejected row that no retry may send, because newer content has reached the release's server.
func (o *outbox) supersede() {
	const unique = `{"unique":{"value":"profile","mode":"MODE_REPLACE"}}`
	others := len(o.tasks)
	o.add("profiles", `to_json(repeat('x', 2000))`, unique, `{}`)
	o.awaitRows("rejected", 2)
	o.add("profiles", `'1'`, unique, `{}`)
	o.awaitRows("rejected WHERE superseded", 1)
	o.tasks = o.tasks[:others]
}

// addNewOptions adds a row with the options that version 2 brought.
func (o *outbox) addNewOptions() {
	o.add(newOptionsQueue, `NULL`, `{"childrenInherit":true,"onFailure":{"kind":"undo","onCancel":true}}`, `{}`)
}

const newOptionsQueue = "new-options"

// addEncoded lets the SDK add an encrypted and an offloaded payload.
func (o *outbox) addEncoded() {
	ctx := o.t.Context()
	o.encoded = newEncodedValues()
	q := queue{Namespace: "default", Queue: "encoded"}
	client := o.dialWithCodecs(q.Namespace, o.encoded)
	defer client.Close()
	conn, err := pgx.Connect(ctx, o.application.URL())
	require.NoError(o.t, err)
	defer conn.Close(ctx)
	for _, text := range []string{secret, document} {
		require.NoError(o.t, pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
			added, err := sqloutbox.Add(ctx, client, tx, q.Queue, switchyard.Task{Kind: "k", Payload: []byte(encode(text))})
			o.tasks = append(o.tasks, &task{queue: q, ID: added.ID, Content: map[string]any{"kind": "k"}})
			o.encoded.Tasks = append(o.encoded.Tasks, encodedTask{queue: q, ID: added.ID, Kind: "k", Text: text})
			return err
		}))
	}
}

// outbox is an application's database, with an empty server to relay it to.
type outbox struct {
	*node
	application *pgtest.Server
	tasks       []*task
	encoded     *encodedValues
	owner       string
}

func newOutbox(t *testing.T, program string, settings ...string) *outbox {
	o := &outbox{node: newNode(t, program), application: pgtest.New(t)}
	o.buckets = 10
	o.ClientEnv = []string{"SWITCHYARD_OUTBOX_URL=" + o.application.URL()}
	o.Set(settings...)
	o.start()
	o.run("queue create accounts --ordered")
	return o
}

func openOutbox(t *testing.T, commit string) *outbox {
	o := newOutbox(t, harness.Program(t))
	r := storedReport(t, commit, outboxReportFile)
	o.tasks = r.Tasks
	o.encoded = r.Encoded
	o.owner = r.Owner
	load(t, o.application, fixture(t, commit, outboxFile))
	if o.owner != "" {
		// The dump stands for the database itself. A relay rejects the rows of what it takes for a copy.
		require.NoError(t, pgtest.Exec(o.application.URL(), "UPDATE switchyard_outbox.owner SET table_oid = tableoid"))
	}
	return o
}

func (o *outbox) migrate() {
	require.NoError(o.t, pgtest.Exec(o.application.URL(), o.run("outbox sql")))
}

// status returns what the command prints on both streams.
func (o *outbox) status() string {
	out, err := o.Command(o.t.Context(), "outbox", "status").CombinedOutput()
	require.NoError(o.t, err, "%s", out)
	return string(out)
}

// add adds a row, whose payload is an SQL expression. Content is the least that the task's delivery must have.
func (o *outbox) add(name, payload, options, content string) *task {
	t := &task{queue: queue{Namespace: "default", Queue: name}, Content: decode(o.t, content).(map[string]any)}
	query := fmt.Sprintf(`SELECT switchyard_outbox.add('%s', 'k', %s, '%s')::text`, name, payload, options)
	require.NoError(o.t, pgtest.Query(o.application.URL(), query, &t.ID))
	o.tasks = append(o.tasks, t)
	return t
}

func (o *outbox) firstTime() (first bool) {
	require.NoError(o.t, pgtest.Query(o.application.URL(), `SELECT switchyard_outbox.first_time('order-7')`, &first))
	return first
}

// startRelay starts a relay that keeps the stored mark, however old that is by now.
func (o *outbox) startRelay() *harness.Process {
	return harness.StartProcess(o.t, o.Command(o.t.Context(), "outbox", "relay", "--keep-marks", "0"))
}

func (o *outbox) awaitRows(from string, want int) {
	await.True(o.t, fmt.Sprintf("%d rows in %s", want, from), func() bool {
		var rows int
		require.NoError(o.t, pgtest.Query(o.application.URL(), "SELECT count(*) FROM switchyard_outbox."+from, &rows))
		return rows == want
	})
}

func (o *outbox) verify() {
	if o.owner != "" {
		assert.Contains(o.t, o.run("outbox status -o json"), o.owner)
	}
	o.add("mail", `'1'`, `{}`, `{"payload":"MQ=="}`)
	o.run("outbox retry --reason PAYLOAD_TOO_LARGE")
	o.startRelay()
	o.awaitRows("tasks", 0)
	o.awaitRows("rejected", 0)
	o.readEncoded(o.encoded)
	for _, t := range o.tasks {
		if t.Queue == newOptionsQueue {
			got := o.ask(exchange{Method: "TaskService/GetTask", Request: []byte(t.request(`"id":%q`, t.ID))}, withZeros)
			assert.Empty(o.t, changes("", decode(o.t, `{"task":{"childrenInherit":true,"onFailure":{"onCancel":true}}}`), got))
		}
	}
	o.drain(o.tasks)
	assert.False(o.t, o.firstTime(), "the mark is kept")
}
