package taskjson

import (
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// ReadRecord reads the body of a request that records what steps have returned.
func ReadRecord(namespace, queue string, body []byte) (*v1.RecordStepsRequest, bool) {
	r := &reader{rest: body}
	req := &v1.RecordStepsRequest{Namespace: namespace, Queue: queue}
	var seen fieldSet
	for name := range r.members() {
		if string(name) != "records" {
			r.decline()
		}
		for range r.once(&seen, 3).elements() {
			req.Records = append(req.Records, r.record())
		}
	}
	return req, r.done()
}

func (r *reader) record() *v1.RecordStepsRequest_Record {
	s := &v1.RecordStepsRequest_Record{}
	var seen fieldSet
	for name := range r.members() {
		switch string(name) {
		case "leaseToken", "lease_token":
			s.LeaseToken = r.once(&seen, 1).bytes()
		case "name":
			s.Name = r.once(&seen, 2).string()
		case "value":
			s.Value = r.once(&seen, 4).result()
		case "elapsed":
			s.Elapsed = r.once(&seen, 7).duration()
		case "journalVersion", "journal_version":
			s.JournalVersion = r.once(&seen, 13).int32()
		default:
			r.decline()
		}
	}
	return s
}

func (w *writer) recorded(m *v1.RecordStepsResponse) {
	w.raw(`{"results":[`)
	for i, r := range m.GetResults() {
		w.comma(i)
		w.raw("{")
		w.itemError(`"error":`, r.GetError())
		if r.GetError() != nil {
			w.raw(",")
		}
		if s := r.GetStep(); s != nil {
			w.raw(`"step":`)
			w.step(s)
			w.raw(",")
		}
		w.int32(`"attempt":`, r.GetAttempt())
		if r != nil {
			w.optionalInt32(`,"order":`, r.Order)
			w.optionalString(`,"warning":`, r.Warning)
		}
		w.raw("}")
	}
	w.raw("]")
}

// journal writes nothing for nil.
func (w *writer) journal(j *v1.Journal) {
	if j == nil {
		return
	}
	w.raw(`,"journal":{"steps":[`)
	for i, s := range j.Steps {
		w.comma(i)
		w.step(s)
	}
	w.string(`],"nextPageToken":`, j.NextPageToken)
	w.int32(`,"epoch":`, j.Epoch)
	w.optionalInt32(`,"order":`, j.Order)
	if j.Linger != nil {
		w.duration(`,"linger":`, j.Linger)
	}
	w.raw("}")
}

func (w *writer) step(s *v1.Step) {
	kind := v1.StepType_name[int32(s.GetType())]
	state := v1.StepState_name[int32(s.GetState())]
	w.declined = w.declined || kind == "" || state == "" || s.GetDetails() != nil
	w.string(`{"name":`, s.GetName())
	w.string(`,"type":`, kind)
	w.string(`,"state":`, state)
	w.optionalValue(`,"value":{`, s.GetValue())
	if e := s.GetError(); e != nil {
		w.string(`,"error":{"type":`, e.Type)
		w.string(`,"message":`, e.Message)
		w.string(`,"stack":`, e.Stack)
		w.optionalValue(`,"details":{`, e.Details)
		w.raw("}")
	}
	w.int32(`,"epoch":`, s.GetEpoch())
	w.string(`,"signal":`, s.GetSignal())
	if t := s.GetTask(); t != nil {
		w.string(`,"task":{"id":`, t.Id)
		w.string(`,"queue":`, t.Queue)
		w.string(`,"key":`, t.Key)
		w.raw("}")
	}
	if s != nil {
		w.optionalInt32(`,"order":`, s.Order)
		w.optionalString(`,"digest":`, s.Digest)
		w.optionalInt32(`,"failures":`, s.Failures)
	}
	if d := s.GetElapsed(); d != nil {
		w.duration(`,"elapsed":`, d)
	}
	if s != nil {
		w.optionalString(`,"formerName":`, s.FormerName)
	}
	w.raw("}")
}

func (w *writer) optionalInt32(before string, v *int32) {
	if v != nil {
		w.int32(before, *v)
	}
}

func (w *writer) optionalString(before string, v *string) {
	if v != nil {
		w.string(before, *v)
	}
}

func (w *writer) optionalValue(before string, v *v1.Value) {
	if v != nil {
		w.raw(before)
		w.payload(v.GetPayloadFormat(), v.GetPayload())
		w.raw("}")
	}
}
