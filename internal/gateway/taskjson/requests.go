package taskjson

import (
	"bytes"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// The functions here return false if they decline a body. A request shares no memory with its body.

// ReadAdd reads the body of an add to a queue.
func ReadAdd(namespace, queue string, body []byte) (*v1.AddTasksRequest, bool) {
	r, req := &reader{rest: body}, &v1.AddTasksRequest{Namespace: namespace, Queue: queue}
	var seen fieldSet
	for name := range r.members() {
		switch string(name) {
		case "tasks":
			var tasks slab[v1.TaskSpec]
			var previous *v1.TaskSpec
			for i := range r.once(&seen, 3).elements() {
				t := tasks.next(i)
				r.task(t, previous)
				req.Tasks, previous = append(req.Tasks, t), t
			}
		case "stickyWorker", "sticky_worker":
			req.StickyWorker = r.once(&seen, 4).string()
		default:
			r.decline()
		}
	}
	return req, r.done()
}

func (r *reader) task(t, previous *v1.TaskSpec) {
	var seen fieldSet
	for name := range r.members() {
		switch string(name) {
		case "id":
			t.Id = r.once(&seen, 1).string()
		case "kind":
			t.Kind = r.once(&seen, 2).stringLike(previous.GetKind())
		case "payload":
			t.Payload = r.once(&seen, 3).bytes()
		case "text":
			t.Payload, t.PayloadFormat = bytes.Clone(r.once(&seen, 3).text()), v1.PayloadFormat_PAYLOAD_FORMAT_TEXT.Enum()
		case "json":
			t.Payload, t.PayloadFormat = bytes.Clone(r.once(&seen, 3).value()), v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()
		case "headers":
			t.Headers = r.once(&seen, 4).stringMap()
		case "runAt", "run_at":
			t.RunAt = r.once(&seen, 5).timestamp()
		case "timeToLive", "time_to_live":
			t.TimeToLive = r.once(&seen, 6).duration()
		case "maxAttempts", "max_attempts":
			t.MaxAttempts = r.once(&seen, 7).int32()
		case "leaseTime", "lease_time":
			t.LeaseTime = r.once(&seen, 9).duration()
		case "priority":
			t.Priority = r.once(&seen, 10).int32()
		case "fairnessKey", "fairness_key":
			t.FairnessKey = r.once(&seen, 11).stringLike(previous.GetFairnessKey())
		case "delay":
			t.Delay = r.once(&seen, 14).duration()
		case "key":
			t.Key = r.once(&seen, 15).stringLike(previous.GetKey())
		case "timeout":
			t.Timeout = r.once(&seen, 21).duration()
		case "keepResult", "keep_result":
			t.KeepResult = r.once(&seen, 22).duration()
		default:
			r.decline()
		}
	}
}

// ReadPoll reads the body of a poll of a queue.
func ReadPoll(namespace, queue string, body []byte) (*v1.PollTasksRequest, bool) {
	r, req := &reader{rest: body}, &v1.PollTasksRequest{Namespace: namespace, Queue: queue}
	var seen fieldSet
	for name := range r.members() {
		switch string(name) {
		case "identity":
			req.Identity = r.once(&seen, 3).string()
		case "maxTasks", "max_tasks":
			req.MaxTasks = r.once(&seen, 4).int32()
		case "wait":
			req.Wait = r.once(&seen, 5).duration()
		case "leaseTime", "lease_time":
			req.LeaseTime = r.once(&seen, 6).duration()
		case "stickyWorker", "sticky_worker":
			req.StickyWorker = r.once(&seen, 7).string()
		case "queueMustExist", "queue_must_exist":
			req.QueueMustExist = r.once(&seen, 8).bool()
		case "maxTasksPerKey", "max_tasks_per_key":
			req.MaxTasksPerKey = r.once(&seen, 9).int32()
		case "kinds":
			for range r.once(&seen, 10).elements() {
				req.Kinds = append(req.Kinds, r.string())
			}
		case "heartbeatSeconds", "heartbeat_seconds":
			req.HeartbeatSeconds = r.once(&seen, 11).int32()
		case "onlyKinds", "only_kinds":
			req.OnlyKinds = r.once(&seen, 12).bool()
		case "workerVersion", "worker_version":
			req.WorkerVersion = r.once(&seen, 13).string()
		case "isolates":
			req.Isolates = r.once(&seen, 15).bool()
		case "pollId", "poll_id":
			req.PollId = r.once(&seen, 16).string()
		case "abandonSeconds", "abandon_seconds":
			req.AbandonSeconds = r.once(&seen, 17).int32()
		case "journalVersion", "journal_version":
			req.JournalVersion = r.once(&seen, 18).int32()
		case "complete":
			req.Complete = &v1.CompleteTasksRequest{}
			r.once(&seen, 14).completions(req.Complete)
		default:
			r.decline()
		}
	}
	return req, r.done()
}

// ReadComplete reads the body of a request that completes tasks of a queue.
func ReadComplete(namespace, queue string, body []byte) (*v1.CompleteTasksRequest, bool) {
	r, req := &reader{rest: body}, &v1.CompleteTasksRequest{Namespace: namespace, Queue: queue}
	r.completions(req)
	return req, r.done()
}

func (r *reader) completions(req *v1.CompleteTasksRequest) {
	var seen fieldSet
	for name := range r.members() {
		switch string(name) {
		case "leaseTokens", "lease_tokens":
			req.LeaseTokens = r.once(&seen, 3).tokens()
		case "acceptExpired", "accept_expired":
			req.AcceptExpired = r.once(&seen, 4).bool()
		case "results":
			for range r.once(&seen, 5).elements() {
				req.Results = append(req.Results, r.result())
			}
		default:
			r.decline()
		}
	}
}

func (r *reader) result() *v1.Value {
	v := &v1.Value{}
	var seen fieldSet
	for name := range r.members() {
		if string(name) != "json" {
			r.decline()
		}
		v.Payload, v.PayloadFormat = bytes.Clone(r.once(&seen, 1).value()), v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()
	}
	return v
}

func (r *reader) tokens() (all [][]byte) {
	for range r.elements() {
		all = append(all, r.bytes())
	}
	return all
}

// ReadExtend reads the body of a request that extends leases of a queue.
func ReadExtend(namespace, queue string, body []byte) (*v1.ExtendLeasesRequest, bool) {
	r, req := &reader{rest: body}, &v1.ExtendLeasesRequest{Namespace: namespace, Queue: queue}
	var seen fieldSet
	for name := range r.members() {
		if string(name) != "extensions" {
			r.decline()
		}
		var extensions slab[v1.ExtendLeasesRequest_Extension]
		for i := range r.once(&seen, 3).elements() {
			e := extensions.next(i)
			r.extension(e)
			req.Extensions = append(req.Extensions, e)
		}
	}
	return req, r.done()
}

func (r *reader) extension(e *v1.ExtendLeasesRequest_Extension) {
	var seen fieldSet
	for name := range r.members() {
		switch string(name) {
		case "leaseToken", "lease_token":
			e.LeaseToken = r.once(&seen, 1).bytes()
		case "leaseTime", "lease_time":
			e.LeaseTime = r.once(&seen, 2).duration()
		case "deferTimeout", "defer_timeout":
			e.DeferTimeout = r.once(&seen, 5).duration()
		default:
			r.decline()
		}
	}
}

// slab allocates the messages of a list in groups.
type slab[T any] []T

// maxSlab limits what is left unused, and what one message keeps from being collected.
const maxSlab = 32

// next returns the message for element i.
func (s *slab[T]) next(i int) *T {
	if len(*s) == 0 {
		*s = make([]T, min(i/2+1, maxSlab))
	}
	m := &(*s)[0]
	*s = (*s)[1:]
	return m
}
