package audit

import (
	"encoding/json"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestSummary_paddingHidesNoField(t *testing.T) {
	long := strings.Repeat("x", 2000)
	redrive := &v1.RedriveDeadTasksRequest{Queue: "q", Ids: slices.Repeat([]string{long}, 100), ToQueue: "out"}
	update := &v1.UpdateQueueRequest{
		Queue: "q",
		Config: &v1.QueueConfig{
			LeaseTime:       &durationpb.Duration{Seconds: math.MaxInt64},
			FairnessKeys:    slices.Repeat([]*v1.FairnessKey{{Key: long, Weight: 1}}, 100),
			DeadLetterQueue: "out",
		},
		UpdateMask: &fieldmaskpb.FieldMask{Paths: append(slices.Repeat([]string{"fairness_keys"}, 100), "max_length")},
	}
	for request, want := range map[any]string{
		redrive: `"toQueue":"out"`,
		update:  `"deadLetterQueue":"out"},"updateMask":"fairness_keys,max_length"`,
	} {
		got := summary(request, true)
		require.True(t, json.Valid([]byte(got)), got)
		require.Less(t, len(got), 2*maxList)
		for _, part := range []string{want, `x... 1744 more bytes"`, `"... 96 more"]`} {
			require.Contains(t, got, part)
		}
	}
	require.Equal(t, `{"queue":"q","toQueue":"out"}`, summary(redrive, false))
	require.Equal(t, `{"queue":"q","config":{"deadLetterQueue":"out"}}`, summary(update, false))
}

func TestSummary_ofAnErasureHasADigestInPlaceOfItsFilter(t *testing.T) {
	req := &v1.EraseTasksRequest{ErasureId: "ticket-1", Filter: &v1.TaskFilter{FairnessKey: "acme"}, Queues: []string{"a", "b"}}
	require.JSONEq(t, `{"namespace":"","erasureId":"ticket-1","digest":"`+Digest(req)+`"}`, summary(req, true))
	require.NotContains(t, summary(req, false), "acme")

	require.Equal(t, Digest(req), Digest(&v1.EraseTasksRequest{Filter: req.Filter, Queues: []string{"b", "a", "b"}}))
	require.NotEqual(t, Digest(req), Digest(&v1.EraseTasksRequest{Filter: req.Filter}))
}

func TestSummary_hasTheNamesOfHeadersInAFilterButNotTheirValues(t *testing.T) {
	req := &v1.UpdateTasksRequest{Filter: &v1.TaskFilter{Headers: map[string]string{"token": "secret"}}}
	if got, want := summary(req, true), `{"filter":{"headers":{"token":""}}}`; got != want || req.GetFilter().GetHeaders()["token"] != "secret" {
		t.Errorf("the summary is %s, want %s; the request is now %v", got, want, req)
	}
}
