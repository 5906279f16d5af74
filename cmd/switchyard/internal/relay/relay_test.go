package relay

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/outbox"
	"github.com/switchyard-dev/switchyard/server"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

func TestMain(m *testing.M) { os.Exit(pgtest.Main(m)) }

type rig struct {
	*testing.T
	yard *switchyardtest.Server
	url  string
	conn *pgx.Conn
}

func newRig(t *testing.T, opts ...switchyardtest.Option) *rig {
	url, err := pgtest.Shared(t).Database(pgtest.Schema(t))
	require.NoError(t, err)
	return rigAt(t, url, opts...)
}

func rigAt(t *testing.T, url string, opts ...switchyardtest.Option) *rig {
	r := &rig{T: t, yard: switchyardtest.Start(t, opts...), url: url}
	r.conn = r.connect()
	r.exec(outbox.Migration())
	return r
}

func (r *rig) connect() *pgx.Conn {
	conn, err := pgx.Connect(r.Context(), r.url+"&default_query_exec_mode=exec")
	require.NoError(r, err)
	r.Cleanup(func() { conn.Close(context.Background()) })
	return conn
}

func (r *rig) exec(statement string, args ...any) {
	r.Helper()
	_, err := r.conn.Exec(r.Context(), statement, args...)
	require.NoError(r, err)
}

func (r *rig) add(queue, options string, args ...any) (id string) {
	r.Helper()
	require.NoError(r, r.conn.QueryRow(r.Context(), "SELECT switchyard_outbox.add($1, 'k', NULL, $2)::text", queue, "{"+fmt.Sprintf(options, args...)+"}").Scan(&id))
	return id
}

func (r *rig) relay() *Relay {
	db, err := Open(r.url, ForRelay)
	require.NoError(r, err)
	r.Cleanup(db.Close)
	client := r.yard.Client
	return &Relay{DB: db, Tasks: client.TaskService(), Server: v1.NewServerServiceClient(client.Conn()), Address: fmt.Sprintf("%p", client),
		Namespace: "default", KeepMarks: time.Hour, Log: slog.New(slog.NewTextHandler(r.Output(), nil))}
}

func (r *rig) start() *Relay {
	relay := r.relay()
	r.run(relay)
	return relay
}

func (r *rig) run(relay *Relay) (stop func()) {
	ctx, cancel := context.WithCancel(r.Context())
	var running sync.WaitGroup
	running.Go(func() { relay.Run(ctx) })
	stop = func() {
		cancel()
		running.Wait()
	}
	r.Cleanup(stop)
	return stop
}

func (r *rig) awaitRows(table string, want int) {
	r.Helper()
	await.True(r, fmt.Sprintf("%s has %d rows", table, want), func() bool {
		var n int
		require.NoError(r, r.conn.QueryRow(r.Context(), "SELECT count(*) FROM switchyard_outbox."+table).Scan(&n))
		return n == want
	})
}

func (r *rig) create(queue string, c switchyard.QueueConfig) {
	_, err := r.yard.Client.Queues().Create(r.Context(), queue, c)
	require.NoError(r, err)
}

func (r *rig) arrived(queue string) (ids []string) {
	for _, task := range r.yard.Added(queue, switchyard.Task{}) {
		ids = append(ids, task.ID)
	}
	return ids
}

var succeed = switchyard.HandlerFunc(func(context.Context, *switchyard.Job) error { return nil })

func TestRelay_passesCostsOnAndRejectsThoseThatCannotFit(t *testing.T) {
	r := newRig(t)
	rates := []switchyard.Rate{{Name: "tokens", Amount: 1000, Per: time.Minute}}
	_, err := r.yard.Client.Limits().Put(t.Context(), "provider", switchyard.LimitConfig{Rates: rates})
	require.NoError(t, err)
	r.create("q", switchyard.QueueConfig{Limit: "provider"})
	r.add("q", `"key": "k", "cost": {"tokens": 1001}`)
	r.add("q", `"key": "k", "cost": {"words": 1}`)
	fitting := r.add("q", `"key": "k", "cost": {"tokens": 50}`)

	r.start()
	r.awaitRows("tasks", 0)
	r.awaitRows("rejected WHERE reason = '"+reason.InvalidCost+"'", 2)
	task, err := r.yard.Client.Get(t.Context(), "q", fitting)
	require.NoError(t, err)
	require.Equal(t, switchyard.Cost{"tokens": 50}, task.Cost)
}

// Rounds are taken by hand, so no full scan can make up for a row that a position has missed.
func TestRounds_findEachCommittedRowInOrderHoweverTransactionsOverlap(t *testing.T) {
	for seed := range uint64(3) {
		r := newRig(t)
		rng := rand.New(rand.NewPCG(seed, 0))
		relays := []*Relay{r.relay(), r.relay()}
		newChecker(relays[0]).check(t.Context())
		round := func() {
			relay := relays[rng.IntN(2)]
			o, err := relay.round(t.Context(), roundKind{lock: mainLock, timeout: roundLimit, query: mainPage}, relay.at.cursor, relay.at.snapshot, []string{})
			require.NoError(t, err)
			relay.at = o.next
		}
		conns := []*pgx.Conn{r.conn, r.connect(), r.connect(), r.connect()}
		var open, committed [4][]string
		for range 200 {
			i, what := rng.IntN(4), rng.IntN(10)
			switch {
			case what < 5:
				r.conn = conns[i]
				if open[i] == nil {
					r.exec("BEGIN")
				}
				n := 1 + rng.IntN(40)/39*pageRows
				rows, _ := r.conn.Query(t.Context(), `SELECT switchyard_outbox.add($1, 'k')::text FROM generate_series(1, $2::int)`, fmt.Sprint("q", i), n)
				ids, err := pgx.CollectRows(rows, pgx.RowTo[string])
				require.NoError(t, err)
				open[i] = append(open[i], ids...)
			case what < 7:
				r.conn = conns[i]
				committed[i] = append(committed[i], open[i]...)
				open[i] = nil
				r.exec("COMMIT")
			case what < 8:
				r.conn = conns[i]
				open[i] = nil
				r.exec("ROLLBACK")
			default:
				round()
			}
		}
		for range 10 {
			round()
		}
		for i := range conns {
			require.True(t, slices.Equal(committed[i], r.arrived(fmt.Sprint("q", i))), "seed %d", seed)
		}
	}
}

func TestRelay_servesOtherQueuesWhileOneIsFullOrMissing(t *testing.T) {
	r := newRig(t, switchyardtest.WithConfig(func(c *server.Config) { c.AutoCreateQueues = false }))
	r.create("full", switchyard.QueueConfig{MaxLength: 2, Ordered: true})
	r.create("free", switchyard.QueueConfig{})
	r.exec("SELECT switchyard_outbox.add('missing', 'k') FROM generate_series(1, 2500)")
	var ordered []string
	for range 6 {
		ordered = append(ordered, r.add("full", `"key": "ann"`))
	}
	child := r.add("free", `"after": [{"queue": "full", "id": %q}]`, ordered[5])
	first := r.add("free", "")
	r.start()
	r.start()
	r.awaitRows("tasks", 2505)
	grandchild, second := r.add("free", `"after": [{"id": %q}]`, child), r.add("free", "")
	r.awaitRows("tasks", 2506)
	require.Equal(t, []string{first, second}, r.arrived("free"))

	r.create("missing", switchyard.QueueConfig{})
	var ran []string
	await.True(t, "the full queue is worked off", func() bool {
		for _, run := range r.yard.Drain(t, succeed, switchyardtest.InQueues("full")) {
			ran = append(ran, run.ID)
		}
		return len(ran) == len(ordered)
	})
	r.awaitRows("tasks", 0)
	require.Equal(t, ordered, ran)
	require.Equal(t, []string{first, second, child, grandchild}, r.arrived("free"))
}

func TestRelay_keepsWhatTheServerRefusesAndSendsTheRestOfItsKey(t *testing.T) {
	r := newRig(t, switchyardtest.WithConfig(func(c *server.Config) { c.Limits.BatchItems = 3 }))
	want := map[string]string{
		r.add("q", `"key": "a", "text": %q`, strings.Repeat("x", 5<<20)):     reason.PayloadTooLarge,
		r.add("q", `"key": "a", "after": [{"id": %q}]`, switchyard.NewID()):  reason.TaskNotFound,
		r.add("q", `"key": "a", "namespace": "shop"`):                        reason.InvalidNamespace,
		r.add("q", `"key": "a", "timeToLive": "1h"`):                         reason.TaskExpired,
		r.add(strings.Repeat("q", 300), ""):                                  reason.InvalidQueueName,
		r.add("q", `"batch": {"queue": "no", "id": %q}`, switchyard.NewID()): reason.TaskNotFound,
	}
	var good []string
	for range 10 {
		good = append(good, r.add("q", `"key": "a"`))
	}
	r.exec("UPDATE switchyard_outbox.tasks SET created_at = now() - interval '2h'")
	relay := r.start()
	r.awaitRows("tasks", 0)
	rejections, err := relay.DB.Rejections(t.Context(), 100)
	require.NoError(t, err)
	got := map[string]string{}
	for _, row := range rejections {
		got[row.ID] = row.Reason
	}
	require.Equal(t, want, got)
	require.Equal(t, good, r.arrived("q"))

	metrics := prometheus.NewPedanticRegistry()
	metrics.MustRegister(relay)
	families, err := metrics.Gather()
	require.NoError(t, err)
	require.Regexp(t, `switchyard_outbox_rejected_rows"[^{]*\{gauge:\s*\{value:\s*6\}`, fmt.Sprint(families))

	n, _, err := relay.DB.Retry(t.Context(), Selection{Reason: reason.TaskExpired})
	require.Equal(t, []any{int64(1), nil}, []any{n, err})
	r.awaitRows("tasks", 0)
	require.Len(t, r.arrived("q"), 11)
	n, err = relay.DB.Discard(t.Context(), Selection{IDs: slices.Collect(maps.Keys(want)), Queue: "q"})
	require.Equal(t, []any{int64(4), nil}, []any{n, err})
}

func TestRelay_countsTimesFromTheAddAndSkipsOldRowsThatTheServerKnows(t *testing.T) {
	r := newRig(t)
	known, delayed := r.add("q", `"timeToLive": "1m"`), r.add("q", `"delay": "3h", "timeToLive": "5h"`)
	_, err := r.yard.Client.Add(t.Context(), "q", switchyard.Task{ID: known, Kind: "k", KeepCompleted: 24 * time.Hour})
	require.NoError(t, err)
	r.yard.Drain(t, succeed).RequireCompleted(t)
	r.yard.Advance(t, time.Hour)
	r.exec("UPDATE switchyard_outbox.tasks SET created_at = now() - interval '1h'")
	r.exec("INSERT INTO switchyard_outbox.marks VALUES ('old', now() - interval '2h'), ('new', now())")
	r.start()
	r.awaitRows("tasks", 0)
	r.awaitRows("rejected", 0)
	r.awaitRows("marks", 1)
	require.Empty(t, r.yard.Drain(t, succeed))
	r.requireTimes(delayed, 2*time.Hour, 4*time.Hour)
}

func TestRelay_worksThroughPgBouncerAndACrashWhileACallerWaits(t *testing.T) {
	db := pgtest.New(t)
	pooler := pgtest.NewPooler(t, db)
	r := rigAt(t, pooler.URL())
	tx, err := r.conn.Begin(t.Context())
	require.NoError(t, err)
	task := switchyard.Task{Kind: "k", Payload: []byte(`{"b": "\u0000", "a": 1.10}`), JSON: true, Key: "é", Headers: map[string]string{"a_b": "'"}}
	added, err := outbox.Add(t.Context(), r.yard.Client, tx, "q", task)
	require.NoError(t, cmp.Or(err, tx.Commit(t.Context())))
	awaited := make(chan error, 1)
	go func() { _, err := r.yard.Client.Await(t.Context(), added.Ref()); awaited <- err }()

	require.NoError(t, db.Kill())
	r.start()
	require.NoError(t, cmp.Or(db.Restart(), pooler.Restart()))
	await.True(t, "the task has run", func() bool { return len(r.yard.Drain(t, succeed)) == 1 })
	require.NoError(t, <-awaited)
	require.Equal(t, task.Payload, r.yard.RequireAdded(t, "q", task).Payload)
}

func TestRelay_leavesANewerSchemaAlone(t *testing.T) {
	r := newRig(t)
	r.add("q", "")
	r.exec("CREATE OR REPLACE FUNCTION switchyard_outbox.version() RETURNS integer LANGUAGE sql AS 'SELECT 99'")
	r.exec(outbox.Migration())
	_, err := r.relay().mainRound(t.Context())
	require.ErrorContains(t, err, "upgrade it")
	r.awaitRows("tasks", 1)
}

func TestRelay_leadsTheIDOfAMergedTaskToTheOneThatStandsForIt(t *testing.T) {
	r := newRig(t)
	r.create("q", switchyard.QueueConfig{Partitions: 8})
	first, merged := r.add("q", `"unique": {"value": "v"}`), r.add("q", `"unique": {"value": "v"}`)
	dependent := r.add("q", `"after": [{"id": %q}]`, merged)
	r.start()
	r.awaitRows("tasks", 0)
	runs := r.yard.Drain(t, succeed)
	require.Len(t, runs, 2)
	task, err := r.yard.Client.Await(t.Context(), switchyard.TaskRef{Queue: "q", ID: merged})
	require.NoError(t, err)
	require.Equal(t, []string{first, first, dependent}, []string{task.ID, runs[0].ID, runs[1].ID})
}

func TestRelay_keepsBackOnlyTheKeyOfADependentThatWaits(t *testing.T) {
	r := newRig(t, switchyardtest.WithConfig(func(c *server.Config) { c.AutoCreateQueues = false }))
	r.create("q", switchyard.QueueConfig{})
	r.start()
	r.start()
	behind := []string{r.add("q", `"key": "a", "after": [{"queue": "missing", "id": %q}]`, r.add("missing", ""))}
	for range pageRows + 100 {
		behind = append(behind, r.add("q", `"key": "a"`))
	}
	free := []string{r.add("q", `"key": "z"`), r.add("q", "")}
	r.awaitRows("tasks", len(behind)+1)
	require.ElementsMatch(t, free, r.arrived("q"))
	r.create("missing", switchyard.QueueConfig{})
	for range 300 {
		behind = append(behind, r.add("q", `"key": "a"`))
	}
	r.awaitRows("tasks", 0)
	require.Equal(t, behind, r.arrived("q")[2:])
}

func TestRelay_fillsABatchWhileTheNextOneWaitsForRoom(t *testing.T) {
	r := newRig(t)
	r.create("q", switchyard.QueueConfig{MaxLength: 1})
	r.start()
	first := r.add("q", `"batchSize": 1`)
	r.awaitRows("tasks", 0)
	for _, final := range []string{first, r.add("q", `"batchSize": 1`)} {
		r.add("q", `"batch": {"id": %q}`, final)
	}
	runs := 0
	await.True(t, "both batches have run", func() bool { runs += len(r.yard.Drain(t, succeed)); return runs == 4 })
}

func TestRelay_findsMembersBehindMoreThanAPageOfRefusedBatches(t *testing.T) {
	r := newRig(t)
	r.create("q", switchyard.QueueConfig{MaxLength: 2})
	first := r.add("q", `"batchSize": 4`)
	r.exec(`SELECT switchyard_outbox.add('q', 'k', NULL, '{"batchSize": 1, "key": "busy"}') FROM generate_series(1, $1::int)`, pageRows+100)
	behindKey := r.add("q", `"key": "busy", "batch": {"id": %q}`, first)
	want := []string{r.add("q", `"key": "a", "batch": {"id": %q}`, first), r.add("q", `"key": "a", "batch": {"id": %q}`, first), r.add("q", `"batch": {"id": %q}`, first), behindKey, first}
	r.start()
	var ran []string
	await.True(t, "the first batch has run", func() bool {
		for _, run := range r.yard.Drain(t, succeed) {
			ran = append(ran, run.ID)
		}
		return len(ran) >= len(want)
	})
	require.ElementsMatch(t, want, ran)
	require.Less(t, slices.Index(ran, want[0]), slices.Index(ran, want[1]))
}

func TestRelay_fillsABatchWhateverItsMemberWaitsBehind(t *testing.T) {
	// Each adds a member that has to follow the final task of a second batch, for which the queue has no room.
	for name, addMember := range map[string]func(r *rig, batch, second string){
		"its key": func(r *rig, batch, _ string) { r.add("q", `"key": "a", %s`, batch) },
		"its parent": func(r *rig, batch, _ string) {
			r.add("other", `"after": [{"queue": "q", "id": %q}], %s`, r.add("q", `"key": "a"`), batch)
		},
		"a dependent of its key": func(r *rig, batch, second string) {
			r.add("other", `"key": "b", "after": [{"queue": "q", "id": %q}]`, second)
			r.add("other", `"key": "b", %s`, batch)
		},
	} {
		for _, ordered := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", ordered: ", ordered), func(t *testing.T) {
				r := newRig(t)
				r.create("q", switchyard.QueueConfig{MaxLength: 1, Ordered: ordered})
				first := r.add("q", `"batchSize": 1`)
				r.start()
				r.awaitRows("tasks", 0)
				second := r.add("q", `"batchSize": 1, "key": "a"`)
				addMember(r, fmt.Sprintf(`"batch": {"queue": "q", "id": %q}`, first), second)
				r.add("q", `"batch": {"id": %q}`, second)
				r.awaitRuns(first, second)
				r.awaitRows("rejected", 0)
			})
		}
	}
}

func (r *rig) awaitRuns(ids ...string) {
	r.Helper()
	await.True(r, "the tasks have run", func() bool {
		for _, run := range r.yard.Drain(r, succeed) {
			ids = slices.DeleteFunc(ids, func(id string) bool { return id == run.ID })
		}
		return len(ids) == 0
	})
}
