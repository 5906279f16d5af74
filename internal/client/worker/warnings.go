package worker

import (
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strings"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
)

// The warnings about what a run has not read.

// namedFields limits the paths in a warning.
const namedFields = 5

func (r *recorder) WarnOnTask(text, key, detail string) {
	whole := text + ": " + detail
	r.mu.Lock()
	skip := r.warned[whole] || len(r.warned) >= api.MaxRunWarnings
	if r.warned == nil {
		r.warned = map[string]bool{}
	}
	r.warned[whole] = true
	r.mu.Unlock()
	if skip {
		return
	}
	r.Warn(text, key, detail)
	if r.Has(rpc.FeatureRunWarnings) {
		_, _ = r.Record(&v1.RecordStepsRequest_Record{JournalVersion: api.JournalParallel, Warnings: []string{whole}}) // The log has it.
	}
}

func (r *recorder) CheckFields(what string, data []byte, into any) error {
	o := &r.worker.opts
	if o.IgnoreDroppedFields {
		return nil
	}
	t := reflect.TypeOf(into)
	paths := valuecodec.DroppedFields(data, t)
	if len(paths) == 0 {
		return nil
	}
	text := fmt.Sprintf("%s has fields that %v does not read: %s", what, t.Elem(), strings.Join(paths[:min(len(paths), namedFields)], ", "))
	if o.FailOnDroppedFields {
		return errors.New(text)
	}
	r.WarnOnTask("stored fields are dropped", "fields", text)
	return nil
}

// CheckPayloadFields is CheckFields for the payload. Unless that can fail, it looks only at tasks with a journal, since it reads
// the payload a second time.
func (j *Job) CheckPayloadFields(data []byte, into any) error {
	if j == nil || j.source == nil || (j.journal == nil && !j.source.worker.opts.FailOnDroppedFields) {
		return nil
	}
	if r := j.recorder(); r != nil {
		return r.CheckFields("the payload", data, into)
	}
	return nil
}

// warnOfUnread takes the counts of unread messages in the answer to some completions, which may be nil.
func (s *source) warnOfUnread(acks []ack, unread []int32) {
	const text = "a task has completed with unread messages; use steps.TryFinish"
	for i, n := range unread {
		if n > 0 {
			s.worker.log.Write(slog.LevelWarn, text, text, "id", acks[i].job.ID(), "kind", acks[i].job.Kind(), "unread", n)
		}
	}
}
