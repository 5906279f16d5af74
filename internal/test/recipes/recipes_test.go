package recipes

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
)

func TestRails_paysEachBonusOnceInADatabaseFromSchemaRb(t *testing.T) {
	a := newApp(t)
	a.run(t, "rails", "new", ".", "--api", "--minimal", "--database=postgresql", "--skip-bundle", "--skip-git", "--skip-listen")
	for _, replaced := range []string{"Gemfile", "config/database.yml"} {
		require.NoError(t, os.Remove(filepath.Join(a.dir, replaced)))
	}
	a.follow(t, "rails")
	require.NoError(t, pgtest.Exec(a.db.AdminURL(), "ALTER ROLE "+pgtest.Role+" CREATEDB"))
	testURL, err := a.db.Database("shop_test")
	require.NoError(t, err)
	a.env = append(a.env, "TEST_DATABASE_URL="+testURL)
	rails := func(args ...string) string { return a.run(t, filepath.Join(a.dir, "bin", "rails"), args...) }

	rails("db:migrate")
	rails("db:rollback")
	require.False(t, a.hasOutbox(t))
	rails("db:migrate")
	rails("db:test:prepare")
	require.NoError(t, pgtest.Exec(testURL, countTasks))
	require.Regexp(t, `3 runs, \d+ assertions, 0 failures, 0 errors`, rails("test"))

	require.NoError(t, pgtest.Exec(a.db.URL(), "DROP SCHEMA switchyard_outbox CASCADE"))
	rails("db:schema:load")
	addr := ports.Address(t)
	a.start(t, "puma", "--bind", "tcp://"+addr)
	a.checkPush(t, addr)
}

func TestLaravel_paysEachBonusOnceWithAReadOnlyReadConnection(t *testing.T) {
	a := newApp(t)
	a.follow(t, "laravel")
	for _, dir := range []string{"bootstrap/cache", "storage"} {
		require.NoError(t, os.MkdirAll(filepath.Join(a.dir, dir), 0o700))
	}
	require.NoError(t, pgtest.Exec(a.db.AdminURL(),
		"CREATE ROLE reader LOGIN PASSWORD 'reader' IN ROLE "+pgtest.Role,
		"ALTER ROLE reader SET default_transaction_read_only = on"))
	artisan := func(command string) string { return a.run(t, "php", "artisan", command) }

	artisan("migrate")
	artisan("shop:add")
	artisan("migrate:fresh")
	artisan("shop:add")
	require.Equal(t, 2, a.number(t, countTasks))
	artisan("migrate:refresh")
	require.Zero(t, a.number(t, countTasks))

	output, err := a.command(t, "php", "artisan", "shop:mark").CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(output), "firstTime needs a transaction")
	require.Zero(t, a.number(t, "SELECT count(*) FROM switchyard_outbox.marks"))

	artisan("config:cache")
	artisan("route:cache")
	addr := ports.Address(t)
	a.start(t, "php", "-S", addr, "-t", "public")
	a.checkPush(t, addr)
}

func TestKnex_migratesAndPaysTheBonus(t *testing.T) {
	a := newNodeApp(t)
	const migration = "20240102000000_switchyard_outbox.js"
	const knex = "../node_modules/.bin/knex"
	require.NoError(t, os.Mkdir(filepath.Join(a.dir, "migrations"), 0o700))
	require.NoError(t, os.Rename(filepath.Join(a.dir, migration), filepath.Join(a.dir, "migrations", migration)))
	a.run(t, "node", knex, "migrate:latest")
	a.run(t, "node", knex, "migrate:rollback")
	require.False(t, a.hasOutbox(t))
	a.run(t, "node", knex, "migrate:latest")
	a.checkWorker(t, "with-knex.js")
}

func TestPostgresJS_migratesAndPaysTheBonus(t *testing.T) {
	a := newNodeApp(t)
	a.run(t, "node", "migrate.js")
	a.checkWorker(t, "with-postgres.js")
}

func newNodeApp(t *testing.T) *app {
	a := newApp(t)
	a.follow(t, "knex")
	sdk := filepath.Join(a.root, "sdk", "typescript")
	scope := filepath.Join(a.dir, "node_modules", "@switchyard")
	require.NoError(t, os.MkdirAll(scope, 0o700))
	require.NoError(t, os.Symlink(sdk, filepath.Join(scope, "sdk")))
	require.NoError(t, os.Symlink(filepath.Join(sdk, "node_modules"), filepath.Join(a.dir, "..", "node_modules")))
	a.run(t, "node", "../node_modules/@typescript/native/bin/tsc")
	require.NoError(t, pgtest.Exec(a.db.URL(), "CREATE TABLE users (name text PRIMARY KEY, credit int NOT NULL DEFAULT 0)"))
	return a
}

func (a *app) checkWorker(t *testing.T, program string) {
	a.startRelay(t)
	worker := a.start(t, "node", program)
	a.awaitCredit(t, 100)
	require.Equal(t, 1, a.number(t, "SELECT count(*) FROM switchyard_outbox.marks"))
	code, err := worker.Stop(syscall.SIGTERM, await.Limit)
	require.NoError(t, err)
	require.Zero(t, code)
	require.NotContains(t, worker.Log(), "outside a transaction")
}
