//go:build linux

package main

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/history"
)

func TestRun_failsUnlessTasksGoOverHTTP(t *testing.T) {
	var all []history.Record
	for _, op := range []history.Op{history.Add, history.Deliver, history.Complete} {
		all = append(all, history.Record{Op: op, Outcome: history.OK, Client: "client" + httpSuffix})
	}
	require.NoError(t, checkHTTP(all))

	for i := range all {
		overGRPC := slices.Clone(all)
		overGRPC[i].Client = "client"
		require.Error(t, checkHTTP(overGRPC))

		unanswered := slices.Clone(all)
		unanswered[i].Outcome = history.Unknown
		require.Error(t, checkHTTP(unanswered))
	}
}
