package recipes

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var enabled = flag.Bool("recipes", false, "run Rails, Laravel, Knex and postgres.js")

var (
	codeBlock = regexp.MustCompile("(?ms)^```(?:ruby|php|ts)\n(.*?)^```$")
	fileName  = regexp.MustCompile(`^(?:#|//|<\?php //) ([\w/.-]+)\n`)
	savesSQL  = regexp.MustCompile(`(?m)^switchyard outbox sql >(\S+)$`)
)

const countTasks = "SELECT count(*) FROM switchyard_outbox.tasks"

// An app is the directory of an application, with a database and a server of its own.
type app struct {
	root string // of the repository
	dir  string
	env  []string
	db   *pgtest.Server
	node *harness.Node
}

func newApp(t *testing.T) *app {
	if !*enabled {
		tier.LeaveTo(t, "recipes")
	}
	root, err := harness.Root()
	require.NoError(t, err)
	a := &app{root: root, dir: filepath.Join(t.TempDir(), "shop"), db: pgtest.New(t), node: harness.StartDev(t, "--memory")}
	a.env = []string{"DATABASE_URL=" + a.db.URL(), "SWITCHYARD_ADDRESS=" + a.node.Addr, "SWITCHYARD_PUSH_SECRET=" + secret}
	require.NoError(t, os.Mkdir(a.dir, 0o700))
	return a
}

// follow writes the files of a recipe: those in testdata, those on its page, and the outbox's SQL.
func (a *app) follow(t *testing.T, recipe string) {
	require.NoError(t, os.CopyFS(a.dir, os.DirFS(filepath.Join("testdata", recipe))))
	page, err := os.ReadFile(filepath.Join(a.root, "docs", "guides", "recipes", recipe+".md"))
	require.NoError(t, err)
	for _, block := range codeBlock.FindAllStringSubmatch(string(page), -1) {
		name := fileName.FindStringSubmatch(block[1])
		require.NotNil(t, name, "this block does not name its file:\n%s", block[1])
		a.write(t, name[1], block[1])
	}
	name := savesSQL.FindStringSubmatch(string(page))
	require.NotNil(t, name, "the page does not save the outbox's SQL")
	a.write(t, name[1], a.run(t, harness.Program(t), "outbox", "sql"))
}

func (a *app) write(t *testing.T, name, text string) {
	path := filepath.Join(a.dir, name)
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
}

func (a *app) command(t *testing.T, program string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	t.Cleanup(cancel)
	cmd := harness.Command(ctx, program, args...)
	cmd.Dir = a.dir
	cmd.Env = append(cmd.Env, a.env...)
	return cmd
}

func (a *app) run(t *testing.T, program string, args ...string) string {
	t.Helper()
	output, err := harness.Output(a.command(t, program, args...))
	require.NoError(t, err, output)
	return output
}

func (a *app) start(t *testing.T, program string, args ...string) *harness.Process {
	return harness.StartProcess(t, a.command(t, program, args...))
}

// startRelay starts a relay. Unlike that of a development server, it does not create the outbox.
func (a *app) startRelay(t *testing.T) {
	cmd := a.command(t, harness.Program(t), "outbox", "relay")
	cmd.Env = append(cmd.Env, "SWITCHYARD_OUTBOX_URL="+a.db.URL())
	harness.StartProcess(t, cmd)
}

func (a *app) number(t *testing.T, query string) (n int) {
	t.Helper()
	require.NoError(t, pgtest.Query(a.db.URL(), query, &n))
	return n
}

func (a *app) hasOutbox(t *testing.T) bool {
	return a.number(t, "SELECT count(*) FROM pg_namespace WHERE nspname = 'switchyard_outbox'") == 1
}

func (a *app) credit(t *testing.T) int {
	return a.number(t, "SELECT coalesce(sum(credit), 0) FROM users")
}

func (a *app) awaitCredit(t *testing.T, want int) {
	t.Helper()
	await.True(t, fmt.Sprint("a credit of ", want), func() bool { return a.credit(t) == want })
}
