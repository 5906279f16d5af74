package frontend_test

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/frontend"
)

type emptyLists struct{ frontend.Backend }

func (emptyLists) ListTasks(context.Context, *v1.ListTasksRequest) (*v1.ListTasksResponse, error) {
	return &v1.ListTasksResponse{}, nil
}

func TestListTasks_refusesFiltersThatAreTooLargeOrMakeNoSense(t *testing.T) {
	f := newFrontend(t, emptyLists{}, nil)
	list := func(filter *v1.TaskFilter, scanLimit int32) string {
		_, err := f.ListTasks(t.Context(), &v1.ListTasksRequest{Queue: "q", Filter: filter, ScanLimit: scanLimit})
		return reason.Of(err)
	}
	newer := &v1.TaskFilter{}
	newer.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 999, protowire.VarintType), 1))
	long, now := strings.Repeat("x", 20_000), timestamppb.Now()
	for name, filter := range map[string]*v1.TaskFilter{
		"a condition of a newer version": newer,
		"no state":                       {States: []v1.TaskState{0}},
		"unknown state":                  {States: []v1.TaskState{99}},
		"empty kind":                     {Kinds: []string{""}},
		"long kind":                      {Kinds: []string{long}},
		"many kinds":                     {Kinds: strings.Split(long[:api.MaxFilterEntries+1], "")},
		"header without a name":          {Headers: map[string]string{"": "x"}},
		"long header":                    {Headers: map[string]string{"a": long}},
		"long key":                       {Key: long},
		"long fairness key":              {FairnessKey: long},
		"empty worker":                   {Workers: []string{""}},
		"long worker":                    {Workers: []string{long}},
		"no silence":                     {SilentFor: &durationpb.Duration{}},
		"long error":                     {ErrorContains: long},
		"negative attempts":              {MinAttempts: -1},
		"no such number of attempts":     {MinAttempts: 2, MaxAttempts: proto.Int32(1)},
		"invalid time":                   {AddedAfter: &timestamppb.Timestamp{Nanos: -1}},
		"no such time":                   {AddedAfter: now, AddedBefore: now},
	} {
		require.Equal(t, reason.InvalidFilter, list(filter, 0), name)
	}
	require.Equal(t, reason.InvalidLimit, list(nil, -1))
	require.Equal(t, reason.InvalidLimit, list(nil, api.MaxScanLimit+1))
	require.Empty(t, list(nil, api.MaxScanLimit))
	require.Empty(t, list(&v1.TaskFilter{MaxAttempts: proto.Int32(0), ErrorContains: long[:api.MaxFilterErrorBytes]}, 0))
}
