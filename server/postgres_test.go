package server

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

// unusedURL is for tests that never connect.
const unusedURL = "postgres://u:hunter2@db.invalid/d"

func fileWith(t *testing.T, text string) string {
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

func TestPostgres_schemaIsNamedAfterTheReplicaSet(t *testing.T) {
	for text, want := range map[string]string{
		"":                                  "switchyard",
		"cluster: {replica_set: s2}":        "switchyard",
		"cluster: {id: c, replica_set: s2}": "switchyard_s2",
		"postgres: {schema: own}":           "own",
	} {
		p, err := LoadPostgres(fileWith(t, text), []string{"SWITCHYARD_POSTGRES_URL_FILE=" + fileWith(t, unusedURL+"\n")})
		require.NoError(t, err)
		require.Equal(t, PostgresConfig{URL: unusedURL, Schema: want}, p, text)
	}
}

func TestPostgres_contradictionsAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		"memory: true\npostgres.url: " + unusedURL:          "both in memory and in PostgreSQL",
		"postgres.url_file: f\npostgres.url: " + unusedURL:  "either url or url_file",
		"postgres.url_file: " + unusedURL:                   "must be the path of a file",
		"postgres.schema: pg_x\npostgres.url: " + unusedURL: "must not begin with pg_",
	} {
		_, err := LoadConfig(fileWith(t, text), nil)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "hunter2")
	}
}

func TestPostgres_isIgnoredWithoutTheStorageRole(t *testing.T) {
	c, err := LoadConfig(fileWith(t, "roles: [frontend]\nnode.name: n\ncluster.id: c\npostgres.url_file: /missing"), nil)
	require.NoError(t, err)
	o, err := c.nodeOptions()
	require.NoError(t, err)
	require.Zero(t, o.Postgres)
}

func TestPostgres_settingsWithoutEffectGetAWarning(t *testing.T) {
	for text, want := range map[string]string{
		"durability: interval\npostgres.url: " + unusedURL: "interval has no effect",
		"postgres.schema: own":                             "postgres.url: not set",
	} {
		c, err := LoadConfig(fileWith(t, text), nil)
		require.NoError(t, err)
		requireEach(t, c.Warnings(nil), want)
	}
}

func TestPostgres_passwordIsHiddenWhateverTheFormOfTheURL(t *testing.T) {
	for _, url := range []string{
		unusedURL, " " + unusedURL, "postgres://db/d?password=hunter2", "host=db password=hunter2", "host=db password='hunter2", "host=db password=a hunter2",
		"u:hunter2@db/d", "postgres:/u:hunter2@db/d", "mysql://u:hunter2@db/d", "jdbc:postgresql://db/d?password=hunter2", "postgres://u:hunter2/d",
		"postgres://u:hunter2@db:port/d", "postgres://u:hunter2%zz@db/d", "postgres://u:a@hunter2@db/d", "postgres://u:1/hunter2@db/d",
		"postgres://u:hunter2#a@db/d", "postgres://u:hunter2?a@db/d", "postgres://u:a hunter2@db/d", unusedURL + "?sslmode=maybe",
	} {
		c := DefaultConfig()
		c.Postgres.URL = url
		require.NotContains(t, fmt.Sprint(c.Validate(), c.Warnings(nil), c.DatabaseName(), c.withoutSecrets()), "hunter2", url)
	}
}

func TestPostgres_doesNotSilentlyReplaceAnEmbeddedStore(t *testing.T) {
	const pointer = "docs/postgres.md#moving-in-and-out"
	t.Chdir(t.TempDir())
	c := DefaultConfig()
	_, stop := startReal(t, func(own *Config) { own.DataDir = c.DataDir })
	require.NoError(t, stop())
	c.Postgres.URL = pgtest.New(t).URL()
	requireEach(t, c.Warnings(nil), pointer)

	c.Listen, c.DataDir = "127.0.0.1:0", filepath.Clean(c.DataDir)
	_, err := New(c, nil)
	require.ErrorContains(t, err, pointer)
	requireEach(t, checked(t, "data_dir: "+c.DataDir+"\npostgres.url: "+c.Postgres.URL, time.Now()).Errors, pointer)
}

func TestPostgres_nodeNeedsNoDirectoryAndShowsNoPassword(t *testing.T) {
	url, dir := pgtest.New(t).URL(), t.TempDir()
	urlFile := fileWith(t, url)
	onPostgres := func(c *Config) {
		c.DataDir, c.Postgres.URLFile, c.Console.Shared, c.BucketCount = filepath.Join(dir, "data"), urlFile, true, 10
	}
	s, stop := startReal(t, onPostgres)
	_, page := get(t, s, "/console/")
	require.Contains(t, page, "schema switchyard of PostgreSQL database switchyard at 127.0.0.1:")
	_, err := v1.NewTaskServiceClient(connect(t, s)).AddTasks(shortly(t), someTask("kept"))
	require.NoError(t, err)
	require.NoError(t, stop())

	s, stop = startReal(t, onPostgres)
	defer stop()
	await.True(t, "the task is counted", func() bool { n, _ := metric(t, s, "switchyard_matching_tasks", "ready"); return n == 1 })
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)

	_, facts := get(t, s, doctor.NodePath)
	var n doctor.Node
	require.NoError(t, json.Unmarshal([]byte(facts), &n))
	require.Equal(t, "postgres", n.Durability)
	require.Nil(t, n.Disk)
	require.NotContains(t, page+facts, pgtest.Password)

	s.SetConfigSource(func() (Config, error) { return s.config, nil })
	_, err = s.Reload()
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(urlFile, []byte(url+"&application_name=other"), 0o600))
	_, err = s.Reload()
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(urlFile, nil, 0o600))
	_, err = s.Reload()
	require.ErrorContains(t, err, "URL is not valid")

	// The check looks at the database in the place of the directory.
	text := "data_dir: " + urlFile + "\npostgres.url: "
	require.Zero(t, checked(t, "bucket_count: 10\n"+text+url, time.Now()))
	requireEach(t, checked(t, text+url, time.Now()).Errors, "created with bucket_count 10")
	requireEach(t, checked(t, text+strings.Replace(url, pgtest.Password, "wrong", 1), time.Now()).Errors, "password authentication failed")
}
