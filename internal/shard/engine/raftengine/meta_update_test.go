package raftengine

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAdopt_ofAKnownGroupDoesNotWaitForAWriteOfMeta(t *testing.T) {
	e := &Engine{}
	e.meta.Store(&meta{ClusterID: "cluster", Group: "group", Started: true, Several: true})
	e.metaMu.Lock()
	defer e.metaMu.Unlock()
	require.NoError(t, e.Adopt("cluster", "group"))
}
