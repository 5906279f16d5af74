package cli

import (
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

func appWithFlags(t *testing.T, env map[string]string, flags ...string) *App {
	t.Helper()
	a := &App{Getenv: func(name string) string { return env[name] }}
	root := &cobra.Command{}
	a.Bind(root)
	require.NoError(t, root.PersistentFlags().Parse(flags))
	return a
}

func TestCommand_reachesTheSameServerAndNamespace(t *testing.T) {
	require.Equal(t, "switchyard queue resume q", appWithFlags(t, nil, "-o", "json").Command("queue resume", "q"))

	a := appWithFlags(t, nil, "-n", "shop", "--address", "db:1", "--ca", "my ca.pem")
	require.Equal(t, "switchyard --address db:1 --ca 'my ca.pem' -n shop queue resume q", a.Command("queue resume", "q"))
	require.Equal(t, "switchyard --address db:1 --ca 'my ca.pem' shard info", a.ServerCommand("shard info"))

	a = appWithFlags(t, nil, "--profile", "live", "-n", "shop")
	require.Equal(t, "switchyard --profile live queue resume q --namespace shop", a.AdoptCommand("switchyard queue resume q --namespace shop"))

	// Without the flag, the environment would select another namespace.
	a = appWithFlags(t, map[string]string{"SWITCHYARD_NAMESPACE": "shop"}, "-n", "default")
	require.Equal(t, "switchyard -n default queue resume q", a.Command("queue resume", "q"))
	require.Equal(t, "switchyard -n default queue resume q", a.AdoptCommand("switchyard queue resume q"))
}

func TestCommand_keepsArgumentsFromTheShellAndFromTheFlags(t *testing.T) {
	require.Equal(t, "switchyard operation get --wait -- -q 'a; b'", appWithFlags(t, nil).Command("operation get", "-q", "a; b", "--wait"))
}
