package apierr

import (
	"maps"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
)

// OfDeclared says which queue of a PlanQueuesRequest an error is about, and which schedule unless that is empty. err may be nil.
func OfDeclared(err error, queue, schedule string) error {
	if schedule != "" {
		err = with(err, "declared_schedule", schedule)
	}
	return with(err, "declared_queue", queue)
}

// OfField says which field an error is about. err may be nil.
func OfField(err error, field string) error { return with(err, "field", field) }

// maxMetaBytes keeps a name that is refused for its length out of the trailers of the answer.
const maxMetaBytes = 1024

func with(err error, key, value string) error {
	if err == nil || len(value) > maxMetaBytes {
		return err
	}
	e := reason.From(err)
	meta := map[string]string{}
	maps.Copy(meta, e.Meta())
	meta[key] = value
	return reason.New(e.Code(), e.Reason(), meta, "%s", e.Message())
}

// SchedulesTooLarge says that the schedules of a queue would exceed their limit.
func SchedulesTooLarge(queue string, limit int) error {
	return reason.New(codes.FailedPrecondition, reason.TooManySchedules, map[string]string{"queue": queue},
		"the schedules of queue %q would exceed %d bytes; use smaller payloads or more queues, or raise matching.schedule_bytes", queue, limit)
}
