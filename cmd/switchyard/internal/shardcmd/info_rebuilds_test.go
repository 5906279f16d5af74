package shardcmd

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestInfo_showsTheProgressOfARebuild(t *testing.T) {
	set := &v1.ReplicaSetStatus{Name: "s1", Members: []*v1.ReplicaStatus{
		{Id: "n1"},
		{Id: "n2", Lag: 7, Rebuild: &v1.MemberRebuild{Phase: "copying", CopiedBytes: 10, TotalBytes: 30, Copies: 2}},
	}}
	require.Equal(t, [][]string{{"n2", "s1", "copying", "10 B of 30 B", "7", "2"}}, rebuildRows([]*v1.ReplicaSetStatus{set}))
	text, err := json.Marshal(viewSet(set))
	require.NoError(t, err)
	require.Contains(t, string(text), `"rebuild":{"phase":"copying","copied_bytes":10,"total_bytes":30,"copies":2}`)
}
