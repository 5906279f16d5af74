package shardcmd

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

func TestParseBuckets(t *testing.T) {
	c := newShardPinCommand(&cli.App{})
	spans, err := parseBuckets(c, "7, 1-3,200-205")
	require.NoError(t, err)
	require.Equal(t, "7,1-3,200-205", cli.SpansText(spans))
	for _, bad := range []string{"", "x", "1-", "-1", "1-x", "1,,2", "99999999999"} {
		_, err := parseBuckets(c, bad)
		require.Error(t, err, "%q", bad)
		require.Equal(t, cli.ExitUsage, (&cli.App{Stderr: &bytes.Buffer{}}).Finish(err))
	}
}

func TestBucketMap_showsStateAndPlace(t *testing.T) {
	cells, letters := bucketMap(&v1.DescribeBucketsResponse{BucketCount: 10, Places: []*v1.BucketPlace{
		{First: 1, Last: 2, ReplicaSet: "b", State: "ACTIVE"},
		{First: 3, Last: 3, ReplicaSet: "a", State: "READONLY"},
		{First: 4, Last: 4, ReplicaSet: "a", State: "PINNED"},
		{First: 5, Last: 5, ReplicaSet: "a", State: "SENDING", Peer: "b"},
		{First: 5, Last: 5, ReplicaSet: "b", State: "RECEIVING", Peer: "a"},
		{First: 6, Last: 6, ReplicaSet: "a", State: "ACTIVE"},
		{First: 6, Last: 6, ReplicaSet: "b", State: "ACTIVE"},
		{First: 7, Last: 7, ReplicaSet: "a", State: "SENT", Peer: "b"},
		{First: 8, Last: 8, ReplicaSet: "a", State: "ACTIVE", Peer: "b"},
		{First: 9, Last: 9, ReplicaSet: "b", State: "RECEIVING", Peer: "a"},
	}})
	require.Equal(t, "BBa*>!.>>.", string(cells[1:]))
	require.Equal(t, map[string]byte{"a": 'A', "b": 'B'}, letters)
}

func TestPrintFailures_namesAFew(t *testing.T) {
	var out bytes.Buffer
	var failed []failureView
	for i := range 12 {
		failed = append(failed, failureView{uint32(i), "BUCKET_IS_PINNED", fmt.Sprintf("bucket %d is pinned", i)})
	}
	printFailures(&out, failed)
	require.Equal(t, namedFailures+1, strings.Count(out.String(), "\n"))
	require.Contains(t, out.String(), "and 7 more (BUCKET_IS_PINNED)")
}
