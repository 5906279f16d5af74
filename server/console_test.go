package server

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestConsole_saysWhichQueuesAreOutOfReach(t *testing.T) {
	tier.Declare(t, tier.CI)
	c := newTestCluster(t).with(func(c *Config) { c.Console.Shared, c.Matching.Partitions = true, 1 })
	c.add("n1", "s1", allRoles...)
	c.add("n2", "s2", allRoles...)
	c.bootstrap(c.nodes["n1"])
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	client := connect(t, c.nodes["n1"].Server)
	for i := range 8 {
		req := &v1.AddTasksRequest{Queue: fmt.Sprint("q", i), Tasks: []*v1.TaskSpec{{Kind: "k"}, {Kind: "k"}, {Kind: "k"}}}
		if _, err := despiteElections(ctx, v1.NewTaskServiceClient(client).AddTasks, req); err != nil {
			t.Fatal(err)
		}
		spec := &v1.ScheduleSpec{Cron: "0 0 29 2 *", Task: req.Tasks[0]}
		if _, err := despiteElections(ctx, v1.NewScheduleServiceClient(client).PutSchedule, &v1.PutScheduleRequest{Queue: req.Queue, Name: "leap", Spec: spec}); err != nil {
			t.Fatal(err)
		}
		// At this rate, the operation runs for longer than the test.
		slow := &v1.UpdateTasksRequest{Queue: req.Queue, OperationId: "slow", All: true, Action: v1.TaskAction_TASK_ACTION_SET_PRIORITY, Priority: 1, RateLimit: 0.01}
		if _, err := despiteElections(ctx, v1.NewQueueServiceClient(client).UpdateTasks, slow); err != nil {
			t.Fatal(err)
		}
	}
	// The replica set with the list of the queues stays.
	stays, goes := c.nodes["n1"], c.nodes["n2"]
	place, err := v1.NewClusterServiceClient(client).LocateKey(ctx, &v1.LocateKeyRequest{Bucket: uint32(stays.member.NamespaceBucket("default"))})
	if err != nil {
		t.Fatal(err)
	}
	if place.GetReplicaSet() == "s2" {
		stays, goes = goes, stays
	}
	if err := goes.stop(); err != nil {
		t.Fatal(err)
	}
	browser := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	const leftOut = "Unreachable, and left out here: "
	pages := map[string][]string{
		"":             {"Half of the store cannot be reached", ">unknown<", "has no master, because its only member", "logo l-red"},
		"queues":       {"Total, at least"},
		"queues?all=1": {"Total, at least"},
		"tasks":        {leftOut, "or more match", "/console/task?id="},
		"dead":         {leftOut, "No dead tasks found"},
		"schedules":    {leftOut, "name=leap"},
		"workers":      {leftOut, "Reprioritising tasks in", "operation/stop"},
	}
	check := func(path string) error {
		resp, err := browser.Get(stays.ConsoleURL() + path)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		page, err := io.ReadAll(resp.Body)
		_, main, _ := strings.Cut(string(page), "<main")
		for _, want := range pages[path] {
			if !strings.Contains(string(page), want) {
				return fmt.Errorf("the page %q lacks %q (%v): %.2000s", path, want, err, main)
			}
		}
		return nil
	}
	// Each page waits for seconds, so they are asked for together.
	var right sync.Map
	await.NoError(t, "the pages show what is there, and name what is missing", func() error {
		var asking errgroup.Group
		for path := range pages {
			if _, ok := right.Load(path); !ok {
				asking.Go(func() error {
					err := check(path)
					if err == nil {
						right.Store(path, true)
					}
					return err
				})
			}
		}
		return asking.Wait()
	})
}
