package frontend_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

func TestSteps_writeNothingUntilTheUpgradeIsFinished(t *testing.T) {
	const id = "01900000-0000-7000-8000-000000000000"
	f := frontendAt(t, &recorder{}, feature.Fourth-1)
	ctx := t.Context()
	refused := func(_ any, err error) {
		t.Helper()
		assert.Equal(t, reason.FeatureNotEnabled, reason.Of(err))
	}
	refused(f.RecordSteps(ctx, &v1.RecordStepsRequest{Queue: "q", Records: []*v1.RecordStepsRequest_Record{{}}}))
	refused(f.AppendLogs(ctx, &v1.AppendLogsRequest{Queue: "q", Batches: []*v1.AppendLogsRequest_Batch{{}}}))
	refused(f.WriteStreams(ctx, &v1.WriteStreamsRequest{Queue: "q", Batches: []*v1.WriteStreamsRequest_StreamBatch{{}}}))
	refused(f.SignalTask(ctx, &v1.SignalTaskRequest{Queue: "q", Id: id, Name: "paid"}))
	refused(f.RedriveFromStep(ctx, &v1.RedriveFromStepRequest{Queue: "q", Id: id, Step: "charge"}))
}
