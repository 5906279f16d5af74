package servercmd

import (
	"bytes"
	"context"
	"os"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/testenv"
	"github.com/switchyard-dev/switchyard/server"
)

func TestMain(m *testing.M) { os.Exit(testenv.Isolated{M: m}.Run()) }

func TestHealth_exitsWithOneUntilTheNodeIsReady(t *testing.T) {
	config := server.DefaultConfig()
	config.Listen, config.Health.Listen, config.Memory, config.BucketCount = "127.0.0.1:0", "127.0.0.1:0", true, 4
	s, err := server.New(config, nil)
	require.NoError(t, err)
	t.Setenv("SWITCHYARD_HEALTH_LISTEN", s.HealthAddr())
	expect := func(code int, text string, args ...string) {
		t.Helper()
		var out bytes.Buffer
		a := &cli.App{Stdout: &out, Stderr: &out, Getenv: os.Getenv}
		root := &cobra.Command{SilenceErrors: true, SilenceUsage: true}
		a.Bind(root)
		root.AddCommand(NewHealthCommand(a))
		root.SetArgs(append([]string{"health"}, args...))
		require.Equal(t, code, a.Finish(root.Execute()), out.String())
		require.Contains(t, out.String(), text)
	}

	expect(1, "not ready")
	expect(0, "alive", "--live")
	expect(2, "HOST:PORT", "--address", "https://localhost:7480")
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- s.Run(ctx) }()
	expect(0, "ready", "--wait", "1m")
	expect(0, "can stop", "--can-stop")
	expect(0, `"reserved"`, "--can-stop", "--reserve", "-o", "json")
	expect(2, "needs --can-stop", "--reserve")
	expect(1, "at most 2h", "--can-stop", "--reserve", "--reserve-for", "3h", "--wait", "1h")
	expect(1, "", "--can-stop", "--address", s.Addr())
	expect(0, `"healthy"`, "-o", "json")
	stop()
	require.NoError(t, <-done)
	expect(1, "no answer", "--live")
}
