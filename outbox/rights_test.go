package outbox_test

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/outbox"
)

func TestMigration_hasNothingThatDriversTakeForAParameter(t *testing.T) {
	require.False(t, strings.ContainsAny(outbox.Migration(), "?%"))
}

func TestMigration_repairsItsFunctions(t *testing.T) {
	url, err := pgtest.Shared(t).Database(pgtest.Schema(t))
	require.NoError(t, err)
	const add = "SELECT switchyard_outbox.add('Mail', 'k')"
	require.NoError(t, pgtest.Exec(url, strings.ReplaceAll(outbox.Migration(), "{0,1}", "$1")))
	require.Error(t, pgtest.Exec(url, add))
	require.NoError(t, pgtest.Exec(url, outbox.Migration(), add))
}

func TestFunctions_needAnExplicitGrant(t *testing.T) {
	first, err := os.ReadFile("../sdk/python/src/switchyard_sdk/django/outbox/migrations/0001_initial.sql")
	require.NoError(t, err)
	const grant = "GRANT USAGE ON SCHEMA switchyard_outbox TO web"
	const asOwner, revoke = "SET ROLE " + pgtest.Role, "ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC"
	for name, setUp := range map[string][]string{
		"granted before an administrator's upgrade": {asOwner, string(first), grant, "RESET ROLE", revoke, outbox.Migration()},
		"granted after an upgrade":                  {asOwner, string(first), outbox.Migration(), grant},
		"upgraded where they are private":           {asOwner, revoke, string(first), grant, outbox.Migration()},
		"where functions are private":               {asOwner, revoke, outbox.Migration(), grant},
	} {
		t.Run(name, func(t *testing.T) {
			admin := pgtest.New(t).AdminURL()
			require.NoError(t, pgtest.Exec(admin, `CREATE ROLE web; CREATE ROLE nobody; CREATE ROLE analyst IN ROLE pg_read_all_data, nobody;
				CREATE ROLE reading_web IN ROLE analyst, web; CREATE ROLE writer IN ROLE pg_read_all_data, pg_write_all_data; GRANT analyst TO `+pgtest.Role))
			require.NoError(t, pgtest.Exec(admin, setUp...))
			for _, c := range []struct {
				session, role string
				allowed       bool
			}{
				{"web", "NONE", true}, {"reading_web", "NONE", true}, {"reading_web", "web", true}, {"writer", "NONE", true}, {pgtest.Role, "NONE", true},
				{"analyst", "NONE", false}, {"analyst", "nobody", false}, {"reading_web", "analyst", false}, {"DEFAULT", "analyst", false},
			} {
				for _, call := range []string{"add('q', 'k')", "first_time('mark')"} {
					err := pgtest.Exec(admin, "SET SESSION AUTHORIZATION "+c.session, "CREATE TEMPORARY VIEW v AS SELECT switchyard_outbox."+call,
						"GRANT SELECT ON v TO PUBLIC", "SET ROLE "+c.role, "TABLE v")
					if c.allowed {
						assert.NoError(t, err, c)
					} else {
						assert.ErrorContains(t, err, "may only read", c)
					}
				}
			}
			require.NoError(t, pgtest.Exec(admin, asOwner, outbox.Migration(), "DELETE FROM switchyard_outbox.owner", "SET ROLE web", outbox.Migration()))
		})
	}
}
