package shardcmd

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInfo_doesNotCountARemovedNodeThatRuns(t *testing.T) {
	row := setRow(setView{Master: "n1", Members: []replicaView{{State: "master"}, {State: "replica"}, {State: "unreachable"}, {State: "none"}}})
	require.Equal(t, "2/3", row[2])
}
