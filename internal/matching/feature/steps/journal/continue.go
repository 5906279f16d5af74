package journal

import (
	"maps"
	"slices"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// CheckLease refuses a lease that has continued the task. Its worker still has the old payload, which does not go with the new journal.
func (r *Run) CheckLease() error {
	if r.continued() {
		return refusal(reason.LeaseLost, "the task has continued with a fresh journal; release it")
	}
	return nil
}

func (r *Run) continued() bool {
	return r.state.ContinuedBy != 0 && r.state.ContinuedBy == r.lease.Nonce
}

// continueAsNew discards all but the unread messages, and the signals that are not spent. Children go on, as after a completion.
func (r *Run) continueAsNew(req *Record) error {
	if r.continued() {
		return nil
	}
	if children := req.GetChildren(); len(children) > 0 {
		if err := r.setContent(children[0].GetTask()); err != nil {
			return err
		}
	}
	entries := r.current()
	r.discardSpentSignals(entries, req.GetSignals())
	for _, s := range entries {
		if !s.Type.Sent() {
			r.discard(s)
		}
	}
	r.setFlag(rows.FlagSteps)
	r.setFlag(rows.FlagParallel)
	r.edit.Continued = true
	r.head.Epoch++
	r.advance()
	r.noteFailure("")
	r.state.Order = 0
	r.state.Warned = false
	r.state.First = r.head.Last + 1
	r.state.ContinuedBy = r.lease.Nonce
	return nil
}

// maxHeaders keeps a task that continues for ever from collecting headers without end.
const maxHeaders = 256

func (r *Run) setContent(spec *v1.TaskSpec) error {
	next := *r.storedBody()
	limit := max(maxHeaders, len(next.Headers))
	replaceContent(&next, spec)
	switch {
	case spec.GetKind() != next.Kind:
		return refusal(reason.InvalidStep, "a task of the kind %q cannot continue as %q; add that task instead", next.Kind, spec.GetKind())
	case len(next.Headers) > limit:
		return refusal(reason.InvalidStep, "the task cannot continue with more than %d headers", limit)
	}
	r.content = spec
	return nil
}

// replaceContent gives a body the payload of spec, and adds its headers.
func replaceContent(b *rows.Body, spec *v1.TaskSpec) {
	var next rows.Body
	convert.Body(&next, b.ID, 0, 0, spec)
	b.Payload = next.Payload
	b.Format = next.Format
	headers := spec.GetHeaders()
	b.Headers = slices.DeleteFunc(slices.Clone(b.Headers), func(h rows.Header) bool {
		_, replaced := headers[h.Key]
		return replaced
	})
	for _, key := range slices.Sorted(maps.Keys(headers)) {
		b.Headers = append(b.Headers, rows.Header{Key: key, Value: headers[key]})
	}
}
