package browser

import (
	"errors"
	"fmt"
	"testing"
)

// next leases the next task of a queue, once there is one.
func (s *scene) next(queue string) (l Lease) {
	s.t.Helper()
	s.must(Until(s.t.Context(), func() error {
		leases, err := s.Poll(s.t.Context(), queue, "uploader-1", 1)
		if len(leases) == 0 {
			return errors.Join(err, errors.New("no task is ready"))
		}
		l = leases[0]
		return nil
	}))
	return l
}

// record records a step of a task of uploads, and releases the task if that is a wait.
func (s *scene) record(l Lease, step Object) {
	s.t.Helper()
	step["leaseToken"] = l.LeaseToken
	s.must(s.Call(s.t.Context(), "/queues/uploads/tasks:record", Object{"records": []Object{step}}, nil))
	if step["type"] != nil {
		s.must(s.Call(s.t.Context(), "/queues/uploads/tasks:release", Object{"leaseTokens": []string{l.LeaseToken}}, nil))
	}
}

// upload runs a task until it waits for a signal, and returns its ID. All texts that users choose end with suffix.
func (s *scene) upload(suffix string) string {
	s.t.Helper()
	s.add("uploads", Object{"kind": "upload" + suffix, "leaseTime": "3600s"}, 1)
	l := s.next("uploads")
	s.add("mail", Object{"kind": "notify" + suffix, "after": []Object{{"queue": "uploads", "id": l.ID}}}, 1)
	s.must(s.Call(s.t.Context(), "/queues/uploads/tasks:log", Object{"batches": []Object{{"leaseToken": l.LeaseToken, "dropped": 2, "lines": []Object{
		{"level": "info", "step": "scan" + suffix, "text": "scanning film.mov" + suffix}, {"level": "warn", "text": "the film has no sound track"},
	}}}}, nil))
	s.record(l, Object{"name": "scan" + suffix, "elapsed": "0.4s", "value": Object{"json": Object{"verdict": "clean" + suffix}}})
	s.record(l, Object{"name": "review" + suffix, "type": "STEP_TYPE_RECEIVE", "signals": []string{"review"}, "wait": "86400s"})
	return l.ID
}

// loseChild lets a task of upload, which has got its signal, gather ten children and die of the last.
func (s *scene) loseChild(suffix string) {
	s.t.Helper()
	var children []Object
	for range 10 {
		children = append(children, Object{"queue": "sizes", "task": Object{"kind": "resize" + suffix}})
	}
	s.record(s.next("uploads"), Object{"name": "sizes", "type": "STEP_TYPE_GATHER", "children": children})
	for i := range len(children) - 1 {
		result := Object{"json": fmt.Sprintf("film-%d.mp4", i)}
		s.must(s.Call(s.t.Context(), "/queues/sizes/tasks:complete", Object{"leaseTokens": []string{s.next("sizes").LeaseToken}, "results": []Object{result}}, nil))
	}
	for _, queue := range []string{"sizes", "uploads"} {
		failure := Object{"leaseToken": s.next(queue).LeaseToken, "notRetryable": true, "errorParts": Object{"type": "CodecError", "message": "no such codec" + suffix}}
		s.must(s.Call(s.t.Context(), "/queues/"+queue+"/tasks:fail", Object{"failures": []Object{failure}}, nil))
	}
}

// fillRuns is the part of fill for tasks with steps.
func (s *scene) fillRuns(suffix string) (paths []string) {
	id := s.upload(suffix)
	s.must(s.Call(s.t.Context(), "/queues/uploads/tasks/"+id+":signal", Object{"name": "review", "value": Object{"json": "fine" + suffix}}, nil))
	s.loseChild(suffix)
	dead := "?queue=uploads&id=" + id
	waiting := "?queue=uploads&id=" + s.upload(suffix)
	return []string{"/task" + dead, "/task/step" + dead + "&entry=step:sizes", "/task" + waiting, "/task/signal" + waiting}
}

func TestRun_isSignalledWatchedAndRedrivenFromAStep(t *testing.T) {
	s := start(t)
	s.Open("/task?queue=uploads&id=" + s.upload(""))
	s.See("It waits for the signal “review”")
	s.See("scanning film.mov")
	s.Press("Send a signal")
	s.Type("value", `{"by": "Ada"}`)
	s.Press("Send the signal")
	s.See("received “review”")

	s.loseChild("")
	s.See("1 of 10 children failed")
	s.See("Root cause")
	s.Press("resize")
	s.See("Caller in uploads")
	s.PressIn("Caller", "upload")
	s.PressIn("gather", "Redrive from this step")
	s.Press("Run 1 step again")
	s.See("Redrove the task.")
	s.expect("uploads", counts{Ready: 1})
}
