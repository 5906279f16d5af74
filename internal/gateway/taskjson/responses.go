package taskjson

import (
	"bytes"
	"strconv"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/safejson"
)

// Append appends a response and a newline to out. It returns false if it declines the response.
func Append(out []byte, response proto.Message) ([]byte, bool) {
	w := &writer{out: out}
	switch m := response.(type) {
	case *v1.AddTasksResponse:
		w.added(m)
	case *v1.PollTasksResponse:
		w.polled(m)
	case *v1.CompleteTasksResponse:
		w.itemResults(`{"results":`, m.GetResults())
	case *v1.ExtendLeasesResponse:
		w.extended(m)
	case *v1.RecordStepsResponse:
		w.recorded(m)
	default:
		return out, false
	}
	w.raw("}\n")
	written := w.out[len(out):]
	if w.declined || w.unsafe && bytes.Count(written, []byte("\x7f")) > maxControls {
		return out, false
	}
	if w.unsafe {
		w.out = append(w.out[:len(out)], safejson.Escape(written)...)
	}
	return w.out, true
}

func (w *writer) added(m *v1.AddTasksResponse) {
	w.raw(`{"results":[`)
	for i, r := range m.GetResults() {
		w.comma(i)
		w.string(`{"id":`, r.GetId())
		w.bool(`,"alreadyAdded":`, r.GetAlreadyAdded())
		w.itemError(`,"error":`, r.GetError())
		w.bool(`,"merged":`, r.GetMerged())
		w.uint64(`,"sequence":`, r.GetSequence())
		if r != nil && r.Warning != nil {
			w.string(`,"warning":`, r.GetWarning())
		}
		w.raw("}")
	}
	w.raw("]")
	w.hint(m.GetHint())
}

// hint writes nothing for nil.
func (w *writer) hint(h *v1.NodeHint) {
	if h == nil {
		return
	}
	w.raw(`,"hint":{"owners":[`)
	for i, name := range h.Owners {
		w.comma(i)
		w.string("", name)
	}
	w.raw("]}")
}

func (w *writer) polled(m *v1.PollTasksResponse) {
	w.raw(`{"tasks":[`)
	for i, t := range m.GetTasks() {
		w.comma(i)
		if w.task(t); w.declined {
			return
		}
	}
	w.raw("]")
	w.timestamp(`,"serverTime":`, m.GetServerTime())
	if c := m.GetCompleted(); c != nil {
		w.itemResults(`,"completed":{"results":`, c.Results)
		w.raw("}")
	}
	w.hint(m.GetHint())
	if m != nil && m.Abandon != nil {
		w.raw(`,"abandon":` + strconv.FormatBool(*m.Abandon))
	}
}

func (w *writer) task(t *v1.LeasedTask) {
	w.string(`{"id":`, t.GetId())
	w.string(`,"kind":`, t.GetKind())
	w.raw(",")
	if t.GetJsonBytes() && t.GetPayloadFormat() == v1.PayloadFormat_PAYLOAD_FORMAT_JSON {
		w.bytes(`"payload":`, t.GetPayload())
		w.raw(",")
	}
	w.payload(t.GetPayloadFormat(), t.GetPayload())
	w.stringMap(`,"headers":`, t.GetHeaders())
	w.int32(`,"attempt":`, t.GetAttempt())
	w.int32(`,"maxAttempts":`, t.GetMaxAttempts())
	w.timestamp(`,"addedAt":`, t.GetAddedAt())
	w.timestamp(`,"leaseDeadline":`, t.GetLeaseDeadline())
	w.bytes(`,"leaseToken":`, t.GetLeaseToken())
	w.string(`,"lastError":`, t.GetLastError())
	w.int32(`,"priority":`, t.GetPriority())
	w.string(`,"fairnessKey":`, t.GetFairnessKey())
	w.string(`,"key":`, t.GetKey())
	w.uint64(`,"sequence":`, t.GetSequence())
	w.duration(`,"timeout":`, t.GetTimeout())
	if c := t.GetCheckpoint(); c != nil {
		w.raw(`,"checkpoint":{`)
		w.payload(c.GetPayloadFormat(), c.GetPayload())
		w.raw("}")
	}
	w.raw(`,"after":[`)
	for i, parent := range t.GetAfter() {
		w.comma(i)
		w.string(`{"id":`, parent.GetId())
		w.string(`,"queue":`, parent.GetQueue())
		w.string(`,"key":`, parent.GetKey())
		w.raw("}")
	}
	w.raw("]")
	if t != nil {
		w.optionalBool(`,"jsonBytes":`, t.JsonBytes)
		w.optionalBool(`,"suspect":`, t.Suspect)
		w.optionalBool(`,"alone":`, t.Alone)
		w.optionalBool(`,"afterIncomplete":`, t.AfterIncomplete)
		w.journal(t.Journal)
		if t.Batch != nil {
			w.int32(`,"batch":`, *t.Batch)
		}
	}
	w.raw("}")
}

func (w *writer) optionalBool(prefix string, b *bool) {
	if b != nil {
		w.bool(prefix, *b)
	}
}

func (w *writer) payload(format v1.PayloadFormat, payload []byte) {
	switch format {
	case v1.PayloadFormat_PAYLOAD_FORMAT_TEXT:
		writeText(w, `"text":`, payload)
	case v1.PayloadFormat_PAYLOAD_FORMAT_JSON:
		w.value(`"json":`, payload)
	default:
		w.bytes(`"payload":`, payload)
	}
}

func (w *writer) itemResults(before string, results []*v1.ItemResult) {
	w.raw(before)
	w.raw("[")
	for i, r := range results {
		w.comma(i)
		w.raw("{")
		w.itemError(`"error":`, r.GetError())
		if r != nil && r.UnreadMessages != nil {
			if r.Error != nil {
				w.raw(",")
			}
			w.int32(`"unreadMessages":`, *r.UnreadMessages)
		}
		w.raw("}")
	}
	w.raw("]")
}

func (w *writer) extended(m *v1.ExtendLeasesResponse) {
	w.raw(`{"results":[`)
	for i, r := range m.GetResults() {
		w.comma(i)
		w.raw("{")
		w.timestamp(`"leaseDeadline":`, r.GetLeaseDeadline())
		if r.GetLeaseDeadline() != nil && r.GetError() != nil {
			w.raw(",")
		}
		w.itemError(`"error":`, r.GetError())
		w.raw("}")
	}
	w.raw("]")
}

// itemError writes nothing for nil.
func (w *writer) itemError(before string, e *v1.ItemError) {
	if e == nil {
		return
	}
	w.raw(before)
	w.int32(`{"code":`, e.Code)
	w.string(`,"reason":`, e.Reason)
	w.string(`,"message":`, e.Message)
	w.duration(`,"retryAfter":`, e.RetryAfter)
	w.raw("}")
}
