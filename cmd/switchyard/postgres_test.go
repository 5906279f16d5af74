package main

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// TestPostgresScripts gives each script an empty database of its own, at $URL and for the superuser at $ADMIN.
func TestPostgresScripts(t *testing.T) {
	tier.Declare(t, tier.CI)
	pg := pgtest.New(t)
	standby, err := pg.Standby("", false)
	require.NoError(t, err)
	require.NoError(t, pgtest.Exec(pg.AdminURL(), "create role guest login password '"+pgtest.Password+"'"))
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata/postgres",
		RequireExplicitExec: true,
		Setup: func(env *testscript.Env) error {
			url, err := pg.Database(filepath.Base(env.WorkDir))
			env.Setenv("URL", url)
			env.Setenv("ADMIN", strings.Replace(url, pgtest.Role, "postgres", 1))
			env.Setenv("GUEST", strings.Replace(url, pgtest.Role, "guest", 1))
			env.Setenv("WRONG_PASSWORD", strings.Replace(url, pgtest.Password, pgtest.Password+"2", 1))
			env.Setenv("WRONG_DATABASE", strings.Replace(url, "?", "2?", 1))
			env.Setenv("STANDBY", standby.URL())
			env.Setenv("PASSWORD", pgtest.Password)
			return cmp.Or(err, setUpScript(env))
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits": cmdExits, "await": cmdAwait, "readenv": cmdReadEnv, "reserve": cmdReserve, "sql": cmdSQL, "until": cmdUntil, "refuses": cmdRefuses,
		},
	})
}

// sql STATEMENT runs a statement as the superuser.
func cmdSQL(ts *testscript.TestScript, _ bool, args []string) {
	ts.Check(pgtest.Exec(ts.Getenv("ADMIN"), args...))
}

// refuses CODE TEXT URL COMMAND... runs each command with the URL. All must fail with the text, and hide the password.
func cmdRefuses(ts *testscript.TestScript, _ bool, args []string) {
	for _, command := range args[3:] {
		cmdExits(ts, false, slices.Concat([]string{args[0], "switchyard"}, strings.Fields(command), []string{"--postgres-url", args[2]}))
		if out := ts.ReadFile("stdout") + ts.ReadFile("stderr"); !strings.Contains(out, args[1]) || strings.Contains(out, pgtest.Password) {
			ts.Fatalf("%s says: %s", command, out)
		}
	}
}
