package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

type describedQueue struct {
	SettingsUnavailable string `json:"settings_unavailable"`
	Counts              struct{ Ready int }
	Partitions          []struct {
		ReplicaSet  string `json:"replica_set"`
		Unavailable string
		Counts      struct{ Ready int }
	}
}

// Each namespace has its queues and its quotas on one of the sets, so some are on the one that stops.
func TestSetDown_queuesAreDescribedAndTakeTasksWithinTheirQuota(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	const quota = 60
	c := harness.StartCluster(t, harness.Layout{Sets: 2})
	run := func(namespace string, args ...string) (string, error) {
		return c[0].Run(t.Context(), append([]string{"-n", namespace}, args...)...)
	}
	add := func(namespace string, n int) error {
		cmd := c[0].Command(t.Context(), "-n", namespace, "add", "q", "--jsonl", "--timeout", "3s")
		cmd.Stdin = strings.NewReader(strings.Repeat(`{"payload":"x"}`+"\n", n))
		_, err := harness.Output(cmd)
		return err
	}
	describe := func(namespace string) (d describedQueue, _ error) {
		out, err := c[0].Command(t.Context(), "-n", namespace, "queue", "describe", "q", "-o", "json").Output()
		require.NoError(t, json.Unmarshal(out, &d), "%v", err)
		return d, err
	}
	// A partition must not move between the two descriptions.
	_, err := c[0].Run(t.Context(), "shard", "rebalance", "status", "--watch")
	require.NoError(t, err)
	before := map[string]describedQueue{}
	for i := range 4 {
		namespace := fmt.Sprint("tenant", i)
		_, err := run(namespace, "namespace", "create", namespace, "--tasks", fmt.Sprint(quota))
		require.NoError(t, err)
		_, err = run(namespace, "queue", "create", "q", "--partitions", "8")
		require.NoError(t, err)
		require.NoError(t, add(namespace, 30))
		before[namespace], err = describe(namespace)
		require.NoError(t, err)
	}
	c[1].Kill()

	withoutSettings := 0
	for namespace, whole := range before {
		d, err := describe(namespace)
		require.Error(t, err, "the exit code says that the description is not whole")
		for n, p := range whole.Partitions {
			require.Equal(t, p.ReplicaSet == "s2", d.Partitions[n].Unavailable != "")
			if p.ReplicaSet == "s1" {
				require.Equal(t, p.Counts, d.Partitions[n].Counts)
			}
		}
		if d.SettingsUnavailable != "" {
			withoutSettings++
		}
		var last error
		await.True(t, "the quota is reached", func() bool {
			last = add(namespace, 10)
			return last != nil && strings.Contains(last.Error(), "quota tasks=")
		})
		full, _ := describe(namespace)
		require.Greater(t, full.Counts.Ready, d.Counts.Ready)
		require.LessOrEqual(t, full.Counts.Ready, quota)
	}
	require.NotContains(t, []int{0, len(before)}, withoutSettings)
}
