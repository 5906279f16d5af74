package main

import (
	"bytes"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/test/otlptest"
	"github.com/switchyard-dev/switchyard/server"
)

func TestTracing_passesFromAddThroughWorkToItsCommand(t *testing.T) {
	c := server.DefaultConfig()
	c.Listen, c.Admin.Shared, c.Memory, c.BucketCount = "127.0.0.1:0", true, true, 4
	node, err := server.New(c, nil)
	require.NoError(t, err)
	var running errgroup.Group
	running.Go(func() error { return node.Run(t.Context()) })
	t.Cleanup(func() { require.NoError(t, running.Wait()) })
	collector := otlptest.Start()
	defer collector.Close()

	shell := func(script string, env ...string) (stdout, stderr string) {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Env = append(append(cmd.Environ(), "SWITCHYARD_ADDRESS="+node.Addr(), "TRACEPARENT=", "GORACE=atexit_sleep_ms=0"), env...)
		var errs bytes.Buffer
		cmd.Stderr = &errs
		out, err := cmd.Output()
		require.NoError(t, err, "%s", &errs)
		return string(out), errs.String()
	}
	const (
		trace, span = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
		parent      = "00-" + trace + "-" + span + "-01"
		script      = `echo x | TRACEPARENT=` + parent + ` TRACESTATE=a=b switchyard add q - >/dev/null
			TRACESTATE=other=1 switchyard work q --exit-when-empty -- sh -c 'printf "%s %s" $TRACEPARENT $TRACESTATE'`
	)
	out, _ := shell(script)
	require.Equal(t, parent+" a=b", out, "without a collector the context is only passed on")

	out, _ = shell(`switchyard add q x >/dev/null
		TRACEPARENT=` + parent + ` TRACESTATE=a=b switchyard work q --exit-when-empty -- sh -c 'printf "%s %s" ${TRACEPARENT-unset} ${TRACESTATE-unset}'`)
	require.Equal(t, "unset unset", out, "a task without a trace does not join the worker's")

	out, _ = shell(script, cli.TracingVariable+"="+collector.URL)
	sends, runs := collector.Spans("send q"), collector.Spans("process q")
	require.Len(t, sends, 1)
	require.Len(t, runs, 1)
	require.Equal(t, []string{"switchyard-add", span}, []string{sends[0].Service, sends[0].Parent})
	require.Equal(t, []string{"switchyard-work", sends[0].ID}, []string{runs[0].Service, runs[0].Parent})
	require.Equal(t, "00-"+trace+"-"+runs[0].ID+"-01 a=b", out)

	_, warning := shell("switchyard add q x", cli.TracingVariable+"="+collector.URL+"/wrong")
	require.Contains(t, warning, "cannot send spans")
}
