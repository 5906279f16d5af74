package pgengine

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

func TestOpen_createsTheSchemaOnceForAllWhoStartTogether(t *testing.T) {
	t.Parallel()
	db := fresh(t, pgtest.Shared(t).URL())
	db.Schema += `"; @. --` // A name stays a name.
	var starting sync.WaitGroup
	for _, name := range strings.Fields("a b c d") {
		starting.Go(func() { assert.Equal(t, engine.Starting, join(t, db, name, longTimeouts).Status().State) })
	}
	starting.Wait()
	assert.Len(t, bootstrap(t, db, "e", longTimeouts).Status().Members, 5)
}

func TestOpen_refusesASchemaThatIsNotItsOwn(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*testing.T, *Options){
		"belongs to replica set s of cluster c; each": func(_ *testing.T, o *Options) { o.ReplicaSet = "other" },
		"of cluster c":                func(_ *testing.T, o *Options) { o.ClusterID = "" },
		"created with bucket_count 8": func(_ *testing.T, o *Options) { o.BucketCount = 9 },
		"a newer Switchyard":          func(t *testing.T, o *Options) { execute(t, o.Database, "UPDATE @.store SET version = 99") },
		"use a newer one":             func(t *testing.T, o *Options) { execute(t, o.Database, `UPDATE @.summary SET body = '\x09'`) },
		"not Switchyard's":            func(t *testing.T, o *Options) { execute(t, o.Database, "DROP TABLE @.store") },
		"primary keys are missing: journal": func(t *testing.T, o *Options) {
			execute(t, o.Database, "ALTER TABLE @.journal DROP CONSTRAINT journal_pkey")
		},
		"postgres.must_exist is set": func(_ *testing.T, o *Options) {
			o.Database.Schema = "absent"
			o.MustExist = true
		},
		"synchronous_commit is off": func(_ *testing.T, o *Options) { o.Database.URL += "&synchronous_commit=off" },
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			db := fresh(t, pgtest.Shared(t).URL())
			require.NoError(t, join(t, db, "a", longTimeouts).Close(t.Context()))
			o := options(t, db, "b")
			change(t, &o)
			_, err := Open(t.Context(), o)
			assert.ErrorContains(t, err, want)
			assert.Zero(t, query[int](t, db, "SELECT count(*) FROM @.members"))
		})
	}
}

func TestOpen_hidesAPasswordInTheWrongPlace(t *testing.T) {
	for _, url := range []string{
		"postgres://sy@127.0.0.1:1/sy&password=SeCrEt", "postgres://sy%3ASeCrEt@127.0.0.1:1/sy", "host=127.0.0.1 port=1 user=sy;password=SeCrEt",
		"host=127.0.0.1 port=1 dbname=sy;password=SeCrEt", "postgres://sy:1/SeCrEt@127.0.0.1:1/sy", "postgres://sy:SeCrEt%@127.0.0.1:1/sy",
	} {
		_, err := Open(t.Context(), options(t, pgdb.Config{URL: url, Schema: "s"}, "a"))
		require.ErrorContains(t, err, "URL is not valid")
		assert.NotContains(t, err.Error(), "SeCrEt")
	}
}

func TestEngine_failsWhenItsSchemaChangesUnderIt(t *testing.T) {
	t.Parallel()
	db := fresh(t, pgtest.Shared(t).URL())
	m := bootstrap(t, db, "a", longTimeouts)
	execute(t, db, "UPDATE @.store SET version = 99")
	m.await(engine.Failed)
}

func FuzzUnseal(f *testing.F) {
	f.Add([]byte("\x01a\x02bc"))
	f.Add([]byte("\x05a"))
	f.Fuzz(func(t *testing.T, fields []byte) {
		body := seal(nil, fields)
		if pairs, err := unseal(body); err == nil {
			var again []byte
			for _, p := range pairs {
				again = appendField(appendField(again, p.first), p.second)
			}
			require.LessOrEqual(t, len(again), len(fields))
		}
		body[len(body)-1]++
		_, err := unseal(body)
		require.ErrorIs(t, err, errDamaged)
	})
}

func TestOpen_readsTheDumpOfEachVersion(t *testing.T) {
	t.Parallel()
	for version := 1; version <= pgdb.Version; version++ {
		name := fmt.Sprint("version_", version)
		dump, err := os.ReadFile("testdata/" + name + ".sql")
		require.NoError(t, err)
		db := fresh(t, pgtest.Shared(t).URL())
		execute(t, db, strings.ReplaceAll(string(dump), name, db.Schema))
		m := join(t, db, "b")
		await.True(t, "bucket 0 is known", func() bool { return m.list.note.Load() == "in the summary" })
		assert.Equal(t, []string{"in a table", "in the journal"}, m.items())
	}
}
