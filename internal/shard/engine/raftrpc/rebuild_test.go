package raftrpc

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestCopy_keepsItsConnectionWhileHeartbeatsTimeOut(t *testing.T) {
	tr, err := New(Options{ID: "a", ReplicaSet: "s", Address: "127.0.0.1:1", AppendTimeout: time.Hour})
	require.NoError(t, err)
	defer tr.Close()
	p, err := tr.peer("b", "127.0.0.1:1") // it connects only when it is used
	require.NoError(t, err)
	late := status.Error(codes.DeadlineExceeded, "")

	rebuild := tr.progress.beginCopy("b", &raft.InstallSnapshotRequest{Size: 10}, 10)
	for range missesBeforeRedial {
		p.heard(late)
	}
	require.NotNil(t, p.data)

	tr.progress.endCopy(rebuild, false)
	p.heard(late)
	require.Nil(t, p.data)
}
