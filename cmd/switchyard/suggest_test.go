package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func appWithFlags(t *testing.T, env map[string]string, flags ...string) *app {
	t.Helper()
	a := &app{getenv: func(name string) string { return env[name] }}
	require.NoError(t, newRootCommand(a).PersistentFlags().Parse(flags))
	return a
}

func TestCommand_reachesTheSameServerAndNamespace(t *testing.T) {
	require.Equal(t, "switchyard queue resume q", appWithFlags(t, nil, "-o", "json").command("queue resume", "q"))

	a := appWithFlags(t, nil, "-n", "shop", "--address", "db:1", "--ca", "my ca.pem")
	require.Equal(t, "switchyard --address db:1 --ca 'my ca.pem' -n shop queue resume q", a.command("queue resume", "q"))
	require.Equal(t, "switchyard --address db:1 --ca 'my ca.pem' shard info", a.serverCommand("shard info"))

	a = appWithFlags(t, nil, "--profile", "live", "-n", "shop")
	require.Equal(t, "switchyard --profile live queue resume q --namespace shop", a.adoptCommand("switchyard queue resume q --namespace shop"))

	// Without the flag, the environment would select another namespace.
	a = appWithFlags(t, map[string]string{"SWITCHYARD_NAMESPACE": "shop"}, "-n", "default")
	require.Equal(t, "switchyard -n default queue resume q", a.command("queue resume", "q"))
	require.Equal(t, "switchyard -n default queue resume q", a.adoptCommand("switchyard queue resume q"))
}

func TestCommand_keepsArgumentsFromTheShellAndFromTheFlags(t *testing.T) {
	require.Equal(t, "switchyard operation get --wait -- -q 'a; b'", appWithFlags(t, nil).command("operation get", "-q", "a; b", "--wait"))
}

// A suggestion that is written out by hand loses the namespace.
func TestSuggestions_allComeFromTheHelper(t *testing.T) {
	byHand := regexp.MustCompile(`(: |return ")switchyard (add|call|explain|namespace|operation|queue|schedule|task|top|work)\b`)
	files, err := filepath.Glob("*.go")
	require.NoError(t, err)
	for _, file := range files {
		if !strings.HasSuffix(file, "_test.go") {
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			require.Empty(t, byHand.FindAllString(string(text), -1), "%s must use app.command", file)
		}
	}
}

func TestHintRunNow_namesAGroupThatWaitsAndHasStoppedFailing(t *testing.T) {
	a, now := appWithFlags(t, nil), time.Now()
	var out strings.Builder
	a.stderr = &out
	old := now.Add(-time.Minute)
	groups := []errorGroupView{{ID: "a", Retrying: 1, NewestAt: &now}, {ID: "b", Dead: 1, NewestAt: &old}, {ID: "c", Retrying: 1, NewestAt: &old}}
	a.hintRunNow("q", groups[:2], nil, now)
	require.Empty(t, out.String())
	a.hintRunNow("q", groups, []string{"--kind", "k"}, now)
	require.Contains(t, out.String(), "switchyard task update q --kind k --error-group c --run-now\n")
}
