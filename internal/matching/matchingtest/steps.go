package matchingtest

import (
	"cmp"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

type StepRecord = v1.RecordStepsRequest_Record

func (f *Fixture) Record(l *v1.LeasedTask, r *StepRecord) *v1.RecordStepsResponse_Result {
	f.Helper()
	r.LeaseToken = l.GetLeaseToken()
	r.Type = cmp.Or(r.Type, v1.StepType_STEP_TYPE_RUN)
	resp, err := f.RecordSteps(f.Ctx, &v1.RecordStepsRequest{Namespace: "default", Queue: "q", Records: []*StepRecord{r}})
	require.NoError(f, err)
	return resp.GetResults()[0]
}

func SleepStep() *StepRecord { return &StepRecord{Type: v1.StepType_STEP_TYPE_SLEEP} }

func ReceiveStep() *StepRecord {
	return &StepRecord{Type: v1.StepType_STEP_TYPE_RECEIVE, Signals: []string{"go"}}
}

func GatherStep(queue string, children ...*v1.TaskSpec) *StepRecord {
	r := &StepRecord{Name: "s", Type: v1.StepType_STEP_TYPE_GATHER, Wait: durationpb.New(time.Hour)}
	for _, child := range children {
		r.Children = append(r.Children, &v1.RecordStepsRequest_Child{Queue: queue, Task: child})
	}
	return r
}

// Waiting adds a task and suspends it for an hour.
func (f *Fixture) Waiting(s *v1.TaskSpec, wait *StepRecord) *v1.TaskSpec {
	f.Helper()
	f.Add("q", s)
	f.SuspendForAnHour(f.Next(), wait)
	time.Sleep(time.Second)
	return s
}

func (f *Fixture) WriteLog(l *v1.LeasedTask, id string, dropped int32, texts ...string) {
	f.Helper()
	batch := &v1.AppendLogsRequest_Batch{LeaseToken: l.GetLeaseToken(), Id: id, Dropped: dropped}
	for _, text := range texts {
		batch.Lines = append(batch.Lines, &v1.LogLine{Text: text})
	}
	resp, err := f.AppendLogs(f.Ctx, &v1.AppendLogsRequest{Namespace: "default", Queue: "q", Batches: []*v1.AppendLogsRequest_Batch{batch}})
	require.NoError(f, err)
	require.Nil(f, resp.GetResults()[0].GetError())
}

func (f *Fixture) LogOf(l *v1.LeasedTask, cursor int64) *v1.ReadLogResponse {
	f.Helper()
	resp, err := f.ReadLog(f.Ctx, &v1.ReadLogRequest{Namespace: "default", Queue: "q", Id: l.GetId(), Cursor: cursor, Wait: durationpb.New(time.Minute)})
	require.NoError(f, err)
	return resp
}

// WriteStream writes the first values of a stream.
func (f *Fixture) WriteStream(l *v1.LeasedTask, stream string, values ...string) {
	f.Helper()
	batch := &v1.WriteStreamsRequest_StreamBatch{LeaseToken: l.GetLeaseToken(), Stream: stream, Writer: "test"}
	for _, value := range values {
		batch.Values = append(batch.Values, &v1.Value{Payload: []byte(value)})
	}
	resp, err := f.WriteStreams(f.Ctx, &v1.WriteStreamsRequest{Namespace: "default", Queue: "q", Batches: []*v1.WriteStreamsRequest_StreamBatch{batch}})
	require.NoError(f, err)
	require.Nil(f, resp.GetResults()[0].GetError())
}
