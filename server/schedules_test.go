package server

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// dormant fires only on request.
const dormant = `every {seconds: 1} start_at {seconds: 5000000000} `

func putOf(t *testing.T, queue, name, spec string) *v1.PutScheduleRequest {
	req := &v1.PutScheduleRequest{Namespace: "ns", Queue: queue, Name: name, Spec: &v1.ScheduleSpec{}}
	require.NoError(t, prototext.Unmarshal([]byte(spec), req.Spec))
	return req
}

func TestSchedules_areCheckedAndKeepQuotas(t *testing.T) {
	const task = ` task {kind: "k"}`
	s := startSmall(t, func(*Config) {})
	client := v1.NewScheduleServiceClient(connect(t, s))
	for _, spec := range []string{
		task, dormant, `every {nanos: 5}` + task, `cron: "@every 1s"` + task, `cron: "TZ=UTC @daily"` + task,
		`cron: "@daily" time_zone: "Local"` + task, `cron: "@daily" time_zone: "Europe//Berlin"` + task,
		dormant + `cron: "@daily"` + task, dormant + `end_at {seconds: 1}` + task, dormant + `end_at {seconds: 99999999999}` + task,
		dormant + `missed: 9` + task, dormant + `missed: MISSED_ALL max_missed: 1001` + task, dormant + `jitter {seconds: -1}` + task,
		dormant + `task {kind: "k" batch_size: 1}`, dormant + `overlap: OVERLAP_SKIP task {kind: "k" unique {value: "v"}}`,
	} {
		_, err := client.PutSchedule(shortly(t), putOf(t, "q", "s", spec))
		require.Equal(t, reason.InvalidSchedule, reason.Of(err), spec)
	}

	createNamespace(t, s, "ns", &v1.Resources{SchedulesPerQueue: new(int64(1)), Tasks: new(int64(1))})
	for _, spec := range []string{dormant + task, dormant + `task {kind: "larger"}`} {
		_, err := client.PutSchedule(shortly(t), putOf(t, "q", "s", spec))
		require.NoError(t, err)
	}
	_, err := client.PutSchedule(shortly(t), putOf(t, "q", "other", dormant+task))
	requireOverQuota(t, err, "schedules_per_queue")
	require.EqualValues(t, 1, usageOf(t, s, "ns").GetSchedulesPerQueue())
	_, err = client.RunSchedule(shortly(t), &v1.RunScheduleRequest{Namespace: "ns", Queue: "q", Name: "s"})
	require.NoError(t, err)
	await.True(t, "the task is added", func() bool { return usageOf(t, s, "ns").GetTasks() == 1 })
	createNamespace(t, s, "none", &v1.Resources{Tasks: new(int64(0))})
	require.Zero(t, s.core.Namespaces().AdmitTasks(shortly(t), "none", []int64{1}))
}

func TestSchedules_needRights(t *testing.T) {
	s := startSmall(t, func(*Config) {})
	_, admin := addKey(t, s, "", "", access.Admin)
	_, manager := addKey(t, s, admin, "ns", access.Manage|access.Read, "q")
	await.True(t, "the key is known", func() bool { return s.core.Keys().Directory().ByKey(manager) != nil })
	conn := connect(t, s)
	client := v1.NewScheduleServiceClient(conn)
	for _, queue := range []string{"q", "hidden"} {
		put := putOf(t, queue, "s", dormant+`task {kind: "k" headers {key: "h" value: "confidential"}}`)
		_, err := client.PutSchedule(withKey(shortly(t), manager), put)
		require.Equal(t, reason.AccessDenied, reason.Of(err))
		_, err = client.PutSchedule(withKey(shortly(t), admin), put)
		require.NoError(t, err)
	}
	_, err := client.ListSchedules(withKey(shortly(t), manager), &v1.ListSchedulesRequest{Namespace: "ns", Queue: "hidden"})
	require.Equal(t, reason.AccessDenied, reason.Of(err))
	list, err := client.ListSchedules(withKey(shortly(t), manager), &v1.ListSchedulesRequest{Namespace: "ns"})
	require.NoError(t, err)
	require.Len(t, list.GetSchedules(), 1)
	paused, err := client.PauseSchedule(withKey(shortly(t), manager), &v1.PauseScheduleRequest{Namespace: "ns", Queue: "q", Name: "s"})
	require.NoError(t, err)
	audit, err := v1.NewAccessServiceClient(conn).ListAuditEvents(withKey(shortly(t), admin), &v1.ListAuditEventsRequest{})
	require.NoError(t, err)
	require.Contains(t, audit.String(), "PutSchedule")
	require.NotContains(t, list.String()+paused.String()+audit.String(), "confidential")
}

func TestPruneSchedules_touchesOnlyQueuesThatTheCallerMayManage(t *testing.T) {
	s := inMemory(t, func(*Config) {})
	service := v1.NewScheduleServiceClient(connect(t, s))
	for _, queue := range []string{"mine", "theirs"} {
		_, err := service.PutSchedule(shortly(t), &v1.PutScheduleRequest{Queue: queue, Name: "s", Owner: "shop",
			Spec: &v1.ScheduleSpec{Cron: "@yearly", Task: &v1.TaskSpec{Kind: "k"}}})
		require.NoError(t, err)
	}
	_, admin := addKey(t, s, "", "", access.Admin)
	_, key := addKey(t, s, admin, "default", access.Manage, "mine")
	prune := func(keep ...*v1.ScheduleRef) (*v1.PruneSchedulesResponse, error) {
		return service.PruneSchedules(withKey(shortly(t), key), &v1.PruneSchedulesRequest{Owner: "shop", Keep: keep, Grace: durationpb.New(0)})
	}
	_, err := prune(&v1.ScheduleRef{Queue: "theirs", Name: "s"})
	require.Equal(t, reason.AccessDenied, reason.Of(err))

	mine, absent := []*v1.ScheduleRef{{Queue: "mine", Name: "s"}}, &v1.ScheduleRef{Queue: "mine", Name: "absent"}
	for _, want := range []*v1.PruneSchedulesResponse{{Omitted: mine}, {Deleted: mine}, {}} {
		got, err := prune(absent)
		require.NoError(t, err)
		want.Missing = []*v1.ScheduleRef{absent}
		require.True(t, proto.Equal(want, got), "%v", got)
	}
}
