package server

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestConsole_saysWhichQueuesAreOutOfReach(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for partitions that do not answer")
	}
	c := newTestCluster(t).with(func(c *Config) { c.Console.Shared, c.Matching.Partitions = true, 1 })
	c.add("n1", "s1", allRoles...)
	c.add("n2", "s2", allRoles...)
	c.bootstrap(c.nodes["n1"])
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	client := connect(t, c.nodes["n1"].Server)
	for i := range 8 {
		req := &v1.AddTasksRequest{Queue: fmt.Sprint("q", i), Tasks: []*v1.TaskSpec{{Kind: "k"}}}
		if _, err := despiteElections(ctx, v1.NewTaskServiceClient(client).AddTasks, req); err != nil {
			t.Fatal(err)
		}
	}
	// The replica set with the list of the queues stays.
	stays, goes := c.nodes["n1"], c.nodes["n2"]
	place, err := v1.NewClusterServiceClient(client).LocateKey(ctx, &v1.LocateKeyRequest{Bucket: uint32(stays.member.queues.NamespaceBucket("default"))})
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
	await.NoError(t, "the overview names what is missing", func() error {
		resp, err := browser.Get(stays.ConsoleURL())
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		page, err := io.ReadAll(resp.Body)
		_, main, _ := strings.Cut(string(page), "<main")
		for _, want := range []string{"Half of the store cannot be reached", "not known", "has no master, because its only member", "logo l-red"} {
			if !strings.Contains(string(page), want) {
				return fmt.Errorf("the page lacks %q (%v): %.2000s", want, err, main)
			}
		}
		return nil
	})
}
