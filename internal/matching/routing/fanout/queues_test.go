package fanout

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestSettingsChange_undoesAnyUpdate(t *testing.T) {
	configs := []*v1.QueueConfig{
		nil,
		{LeaseTime: durationpb.New(time.Minute), RateLimit: proto.Float64(0)},
		{LeaseTime: durationpb.New(time.Hour), Retry: &v1.RetryPolicy{NoBackoff: true}},
		{Retry: &v1.RetryPolicy{Multiplier: 3, Jitter: proto.Float64(0)}, FairnessKeys: []*v1.FairnessKey{{Key: "a", Weight: 2}}},
		{Scaling: &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, MaxPartitions: 8}, FairnessKeys: []*v1.FairnessKey{{Key: "a", Weight: 3}}},
	}
	for i, before := range configs {
		for j, after := range configs {
			change := changeOf(&v1.StoredQueue{Config: before}, after)
			if i == j {
				require.Nil(t, change)
				continue
			}
			undone, err := updated(after, &v1.UpdateQueueRequest{Config: change.GetPrevious(), UpdateMask: &fieldmaskpb.FieldMask{Paths: change.GetPaths()}})
			require.NoError(t, err)
			require.True(t, proto.Equal(inForce(before).GetRetry(), inForce(undone).GetRetry()), "from %d to %d", i, j)
			require.Nil(t, changeOf(&v1.StoredQueue{Config: before}, undone), "from %d to %d", i, j)
		}
	}
}

func TestSettingsChange_namesTheNumberOfPartitionsThatWasTheDefault(t *testing.T) {
	change := changeOf(&v1.StoredQueue{WritePartitions: 4}, &v1.QueueConfig{Partitions: 16})
	require.Equal(t, []string{"partitions"}, change.GetPaths())
	require.EqualValues(t, 4, change.GetPrevious().GetPartitions())
}

func TestSettingsChange_keepsNoLongLists(t *testing.T) {
	long := &v1.QueueConfig{}
	for i := range 1000 {
		long.FairnessKeys = append(long.FairnessKeys, &v1.FairnessKey{Key: strconv.Itoa(i), Weight: 2})
	}
	change := changeOf(&v1.StoredQueue{Config: long}, &v1.QueueConfig{})
	require.Equal(t, []string{"fairness_keys"}, change.GetPaths())
	require.Nil(t, change.GetPrevious())
}
