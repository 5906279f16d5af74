package model

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// values makes results or checkpoints, of which some are none.
func (r *run) values(n int) (all []*v1.Value) {
	for range n {
		all = append(all, pick(r.r, &v1.Value{}, &v1.Value{Payload: fmt.Append(nil, r.r.Uint32())}))
	}
	return all
}

// await asks for some tasks with their results. It is answered at once if one has ended or is dead, and otherwise does not wait.
func (r *run) await() error {
	tasks := slices.DeleteFunc(some(r.r, r.q.tasks, 5), func(t *task) bool { return !t.remembered() })
	if len(tasks) == 0 {
		return nil
	}
	req := &v1.AwaitTasksRequest{Queue: r.name, Wait: durationpb.New(0)}
	for _, t := range tasks {
		if req.Tasks = append(req.Tasks, &v1.AwaitTasksRequest_Item{Id: t.spec.GetId()}); t.state >= dead {
			req.Wait = durationpb.New(waitLimit)
		}
	}
	began := time.Now()
	resp, err := call(r, r.node().AwaitTasks, req)
	if err != nil {
		return err
	}
	if took := time.Since(began); took >= waitLimit {
		return fmt.Errorf("an await for a task that has ended took %v", took)
	}
	for i, t := range tasks {
		got := resp.GetResults()[i]
		t.met["await"] = true
		if err := expectState(got.GetTask().GetState(), t.shown(began)); err != nil || got.GetDone() != (t.state >= dead) {
			return fmt.Errorf("task %s, which is %v, is awaited as %v", t.spec.GetId(), t.shown(began), got)
		}
		if result := got.GetTask().GetResult().GetPayload(); string(result) != string(t.result) && (t.hasResult() || result != nil) {
			return fmt.Errorf("task %s has the result %q, expected %q", t.spec.GetId(), result, t.result)
		}
	}
	return nil
}
