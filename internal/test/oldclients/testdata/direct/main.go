// Command direct passes tasks through queue q with package direct. Its arguments are the nodes, as NAME=ADDRESS.
package main

import (
	"context"
	"log"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/direct"
)

func main() {
	o := direct.Options{BatchSize: 8, DialOptions: []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}}
	for _, arg := range os.Args[1:] {
		name, address, _ := strings.Cut(arg, "=")
		o.Nodes = append(o.Nodes, direct.Node{Name: name, Address: address})
	}
	ctx := context.Background()
	tasks := v1.NewTaskServiceClient(must(direct.New(o)))
	left := map[string]bool{}
	for range 50 {
		added := must(tasks.AddTasks(ctx, &v1.AddTasksRequest{Queue: "q", Tasks: []*v1.TaskSpec{{Kind: "k"}}})).Results[0]
		must(tasks.GetTask(ctx, &v1.GetTaskRequest{Queue: "q", Id: added.Id}))
		left[added.Id] = true
	}
	for len(left) > 0 {
		for _, task := range must(tasks.PollTasks(ctx, &v1.PollTasksRequest{Queue: "q", Wait: durationpb.New(time.Second)})).Tasks {
			done := must(tasks.CompleteTasks(ctx, &v1.CompleteTasksRequest{Queue: "q", LeaseTokens: [][]byte{task.LeaseToken}}))
			if err := done.Results[0].Error; err != nil {
				log.Fatal(err)
			}
			delete(left, task.Id)
		}
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
