package relay

import (
	"cmp"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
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

func TestCandidate_takesOverOnlyFromAServerThatIsGone(t *testing.T) {
	first := Target{StoreID: "1", Namespace: "shop", Address: "a"}
	second := Target{StoreID: "2", Namespace: "shop", Address: "a"}
	old := Target{Namespace: "shop", Address: "a"}
	unnamed := Target{StoreID: "1", Namespace: "default", Address: "a"}
	dev := func(id, address string) Target {
		return Target{StoreID: id, Namespace: "shop", Address: address, Development: true}
	}
	alive := func(t Target) *Owner { return &Owner{Target: t, SilentSeconds: 1} }
	silent := func(t Target) *Owner { return &Owner{Target: t, SilentSeconds: 1e6} }
	down := &Owner{Target: first, SilentSeconds: 60}
	settled := func(t Target) candidate { return candidate{Target: t, connected: time.Hour} }
	for name, c := range map[string]struct {
		owner     *Owner
		candidate candidate
		want      bool
	}{
		"no owner":                          {nil, candidate{Target: first}, true},
		"an unrecorded relay":               {nil, candidate{Target: dev("1", "a"), sawOthers: true}, false},
		"another node of the owner":         {alive(first), candidate{Target: Target{StoreID: "1", Namespace: "shop", Address: "b"}}, true},
		"the owner after its upgrade":       {alive(old), candidate{Target: first}, true},
		"an old server at that address":     {alive(first), settled(old), false},
		"another server at that address":    {alive(first), settled(second), false},
		"an old server after a new one":     {silent(first), settled(old), false},
		"a stray relay in an outage":        {down, candidate{Target: second, connected: time.Hour, uptime: time.Hour, othersWait: true}, false},
		"a server that was restored in it":  {down, candidate{Target: second, connected: time.Hour, uptime: time.Second, othersWait: true}, true},
		"a planned replacement":             {down, candidate{Target: second, connected: time.Hour, uptime: time.Hour}, true},
		"a replacement":                     {silent(first), settled(second), true},
		"after an outage of the database":   {silent(first), candidate{Target: second, connected: time.Second}, false},
		"another namespace":                 {alive(first), settled(unnamed), false},
		"a changed namespace":               {silent(first), settled(unnamed), true},
		"a forgotten namespace":             {silent(first), candidate{Target: unnamed, connected: time.Hour, implicitNamespace: true}, false},
		"development after production":      {silent(first), settled(dev("2", "b")), false},
		"development on a copy of its data": {silent(first), settled(dev("1", "a")), false},
		"production after development":      {silent(dev("2", "b")), candidate{Target: first}, true},
		"two development servers":           {alive(dev("1", "a")), settled(dev("2", "b")), false},
		"a restarted development server":    {alive(dev("1", "a")), candidate{Target: dev("2", "a")}, true},
	} {
		assert.Equal(t, c.want, c.candidate.mayClaim(c.owner) == nil, name)
	}
}

func (r *rig) productionRelay() *Relay {
	relay := r.relay()
	relay.Server = edited{relay.Server, func(info *v1.GetServerInfoResponse) { info.Development = nil }}
	return relay
}

func (r *rig) awaitHealth(relay *Relay, want string) {
	r.Helper()
	await.True(r, "the relay reports "+want, func() bool { return cmp.Or(relay.Health(), &Problem{Reason: "ok"}).Reason == want })
}

func (r *rig) awaitReasons(want map[string]string) {
	r.Helper()
	db := r.relay().DB
	await.True(r, fmt.Sprint("the status has ", want), func() bool {
		s, err := db.Status(r.Context())
		require.NoError(r, err)
		got := map[string]string{}
		for _, q := range s.Queues {
			got[q.Queue] = q.Reason
		}
		return maps.Equal(want, got)
	})
}

func agree(*Owner, Target) error { return nil }

func TestRelay_givesEachRowToOneServerWhileTheOwnerChanges(t *testing.T) {
	a := newRig(t)
	b := rigAt(t, a.url)
	relays := []*Relay{a.productionRelay(), b.productionRelay()}
	a.run(relays[0])
	a.awaitHealth(relays[0], "ok")
	b.run(relays[1])
	b.awaitHealth(relays[1], reasonOtherServer)
	var all []string
	add := func() {
		for range 50 {
			all = append(all, a.add("q", ""))
		}
	}
	for turn, idle := range []*rig{b, a, b} {
		_, err := relays[turn%2].TakeOver(t.Context(), agree)
		require.NoError(t, err)
		before := idle.arrived("q")
		add()
		a.awaitRows("tasks", 0)
		require.Equal(t, before, idle.arrived("q"))
		add()
	}
	a.awaitRows("tasks", 0)
	require.ElementsMatch(t, all, append(a.arrived("q"), b.arrived("q")...))
}

func TestRelay_ofAnotherServerRejectsTheRowsOfACopiedDatabase(t *testing.T) {
	original := pgtest.New(t)
	r := rigAt(t, original.URL())
	newChecker(r.relay()).check(t.Context())
	r.exec("UPDATE switchyard_outbox.owner SET seen_at = now() - interval '1h'")
	copied := r.add("q", "")
	dump, err := original.Dump()
	require.NoError(t, err)
	for _, sameServer := range []bool{false, true} {
		db := pgtest.New(t)
		require.NoError(t, db.Load(dump))
		c := rigAt(t, db.URL())
		want := []string{c.add("q", "")}
		if sameServer {
			c.yard = r.yard
			want = append(want, copied)
		}
		c.flush()
		require.ElementsMatch(t, want, c.arrived("q"))
		c.awaitRows("rejected", 2-len(want))
	}
}

func TestRelay_withoutANamespaceLeavesTheRowsOfAnother(t *testing.T) {
	r := newRig(t)
	r.exec(`SELECT switchyard_outbox.add('q', 'k', NULL, '{"namespace": "shop", "key": "a"}') FROM generate_series(0, $1::int)`, pageRows)
	own := r.add("q", `"key": "a"`)
	unnamed, named := r.relay(), r.relay()
	unnamed.ImplicitNamespace = true
	named.Namespace = "shop"
	stop := r.run(unnamed)
	r.awaitRuns(own)
	r.awaitReasons(map[string]string{"q": reason.InvalidNamespace})
	stop()
	r.exec("UPDATE switchyard_outbox.owner SET seen_at = now() - interval '1h'")
	r.run(named)
	r.awaitRows("tasks", 0)
	r.awaitRows("rejected", 0)
}

func TestStatus_saysWhyRowsWait(t *testing.T) {
	r := newRig(t, switchyardtest.WithConfig(func(c *server.Config) { c.AutoCreateQueues = false }))
	r.create("full", switchyard.QueueConfig{MaxLength: 1})
	r.add("full", "")
	r.add("full", "")
	r.add("child", `"after": [{"queue": "missing", "id": %q}]`, r.add("missing", ""))
	r.awaitReasons(map[string]string{"full": reasonNoRelay, "missing": reasonNoRelay, "child": reasonNoRelay})
	relay := r.start()
	r.awaitReasons(map[string]string{"full": reason.QueueFull, "missing": reason.QueueNotFound, "child": reasonParentWaits})
	r.awaitHealth(relay, "ok")
}

func TestRelay_ofADevelopmentServerStaysOutOfAFirstVersionThatOthersUse(t *testing.T) {
	for name, use := range map[string]func(*rig){
		"a relay has marked it": func(r *rig) {
			relay := r.productionRelay()
			newChecker(relay).check(r.Context())
			relay.DB.Close()
		},
		"a relay is connected":  func(r *rig) { r.exec("SET application_name = 'switchyard-outbox'") },
		"a relay is in a round": func(r *rig) { r.exec("SELECT pg_advisory_lock($1, $2)", lockSpace, mainLock) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.exec("DROP SCHEMA switchyard_outbox CASCADE")
			r.exec(firstMigration(t))
			db, err := Open(r.url, ForDevelopment)
			require.NoError(t, err)
			defer db.Close()
			relay := r.relay()
			relay.DB = db
			relay.StopsWithServer = true
			require.NoError(t, newChecker(relay).claim(t.Context()))
			use(r)
			checks := newChecker(relay)
			require.Equal(t, reasonOtherServer, reason.Of(checks.claim(t.Context())))
			r.exec(outbox.Migration())
			require.Equal(t, reasonOtherServer, reason.Of(checks.claim(t.Context())))
			_, err = relay.TakeOver(t.Context(), agree)
			require.NoError(t, err)
			require.NoError(t, checks.claim(t.Context()))
		})
	}
}

func TestRelay_thatStartsInAnOutageKnowsThatItsServerIsOlder(t *testing.T) {
	r := newRig(t)
	relay := r.relay()
	relay.Server = edited{relay.Server, func(info *v1.GetServerInfoResponse) {
		info.Development = nil
		if info.Uptime != nil {
			info.Uptime.Seconds += 3600
		}
	}}
	r.exec("INSERT INTO switchyard_outbox.owner VALUES (true, 'first', 'default', false, '', '', now() - interval '5m', 0)")
	r.exec("INSERT INTO switchyard_outbox.problems VALUES ('of the first', '', 'NOT_READY', '', now() + interval '1h')")
	checks := newChecker(relay)
	checks.check(t.Context())
	checks.connectedAt = checks.connectedAt.Add(-time.Hour)
	require.ErrorContains(t, checks.claim(t.Context()), "whose relays are waiting")
	r.exec("DELETE FROM switchyard_outbox.problems")
	require.NoError(t, checks.claim(t.Context()))
}
