//go:build linux

package main

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
)

// withHandlers gives the tasks of the queue limited a failure handler, in a queue that nobody works on.
func (t *constrainedRun) withHandlers() *constrainedRun {
	t.onFailure = &v1.FailureHandler{Kind: "mourn", Queue: "handlers"}
	return t
}

func (t *constrainedRun) handled(tasks []*v1.TaskSpec) []*v1.TaskSpec {
	for _, task := range tasks {
		task.OnFailure = t.onFailure
	}
	return tasks
}

// handlersMatchLetters returns an error unless each dead letter has one failure handler, and no other task has any.
func (t *constrainedRun) handlersMatchLetters() error {
	surplus := map[string]int{}
	for _, r := range t.letters.recorder.Records() {
		if r.Op == history.Deliver {
			surplus[r.Task] = -1
		}
	}
	request := &v1.ListTasksRequest{Queue: t.onFailure.Queue, IncludePayloads: true}
	for more := true; more; more = request.PageToken != "" {
		var page *v1.ListTasksResponse
		err := t.ask(t.ctx, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
			page, err = v1.NewTaskServiceClient(conn).ListTasks(ctx, request)
			return err
		})
		if err != nil {
			return err
		}
		for _, task := range page.Tasks {
			var failed v1.FailedTask
			if err := protojson.Unmarshal([]byte(task.Headers[api.HeaderFailure]), &failed); err != nil {
				return err
			}
			surplus[failed.Id]++
		}
		request.PageToken = page.NextPageToken
	}
	for id, n := range surplus {
		if n != 0 {
			return fmt.Errorf("the number of failure handlers of task %s is off by %+d", id, n)
		}
	}
	t.say("%d dead letters have one failure handler each", len(surplus))
	return nil
}
