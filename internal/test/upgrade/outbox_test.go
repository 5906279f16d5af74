package upgrade

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestOutboxes_ofEveryReleaseAreRelayedWhole(t *testing.T) {
	tier.Declare(t, tier.Process)
	t.Parallel()
	for _, commit := range releases.Since(fourth) {
		t.Run(commit, func(t *testing.T) {
			t.Run("as it is", func(t *testing.T) { openOutbox(t, commit).verify() })
			t.Run("migrated", func(t *testing.T) {
				o := openOutbox(t, commit)
				o.migrate()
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
	save(t, outboxReportFile, report{Tasks: o.tasks}.lines())
	save(t, outboxFile, dump(t, o.application))
}

// outbox is an application's database, with an empty server to relay it to.
type outbox struct {
	*node
	application *pgtest.Server
	tasks       []*task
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
	o.tasks = storedReport(t, commit, outboxReportFile).Tasks
	load(t, o.application, fixture(t, commit, outboxFile))
	return o
}

func (o *outbox) migrate() {
	require.NoError(o.t, pgtest.Exec(o.application.URL(), o.run("outbox sql")))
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
	o.add("mail", `'1'`, `{}`, `{"payload":"MQ=="}`)
	o.run("outbox retry --reason PAYLOAD_TOO_LARGE")
	o.startRelay()
	o.awaitRows("tasks", 0)
	o.awaitRows("rejected", 0)
	o.drain(o.tasks)
	assert.False(o.t, o.firstTime(), "the mark is kept")
}
