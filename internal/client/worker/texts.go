package worker

import (
	"context"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
)

// What a worker does if its client encodes logs and errors.

// textContext does not end with the attempt, whose error is encoded afterwards.
func (w *Worker) textContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), w.client.Timeout)
}

// storedLine returns the text of a line as it is stored.
func (w *Worker) storedLine(job *Job, text string) string {
	if !w.client.EncodesTexts {
		return text
	}
	ctx, cancel := w.textContext()
	defer cancel()
	return w.client.Codecs.EncodeLine(ctx, text, job.valueInfo(api.RoleLog))
}

// storedError returns an error in its encoded form.
func (w *Worker) storedError(job *Job, e *v1.TaskError) *v1.TaskError {
	ctx, cancel := w.textContext()
	defer cancel()
	limit := api.MaxErrorDetailsBytes
	if w.client.Facts(ctx).Has(rpc.FeatureEncodedErrors) {
		limit = api.MaxEncodedErrorBytes
	}
	return w.client.Codecs.EncodeError(ctx, e, job.valueInfo(api.RoleError), limit)
}

// storedFailure returns what the server is told about a handler's error.
func (w *Worker) storedFailure(job *Job, err error) *v1.FailTasksRequest_Failure {
	failure := w.program.Describe(err)
	if !w.client.EncodesTexts {
		return failure
	}
	if failure.ErrorParts == nil {
		failure.ErrorParts = &v1.TaskError{Message: failure.Error}
	}
	parts := w.storedError(job, failure.ErrorParts)
	failure.ErrorParts = parts
	failure.Error = w.program.Failure(parts.Type, parts.Message).Error()
	return failure
}

// printable returns a handler's error as the worker's log may have it.
func (w *Worker) printable(err error) error {
	if !w.client.EncodesTexts {
		return err
	}
	return w.program.Failure(w.program.Describe(err).GetErrorParts().GetType(), envelope.Placeholder)
}
