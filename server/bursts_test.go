package server

import (
	"fmt"
	"io"
	"net"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestBursts_ofReadsSucceedAndSoDoAddsBesideThem(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	n := startThreeMembers(t).nodes["b"]
	id := uuid.NewString()
	tasks := v1.NewTaskServiceClient(connect(t, n.Server))
	_, err := despiteElections(t.Context(), tasks.AddTasks, &v1.AddTasksRequest{Queue: "q", Tasks: []*v1.TaskSpec{{Id: id, Kind: "k"}}})
	require.NoError(t, err)
	request := func(verb, path, body string) string {
		return fmt.Sprintf("%s /v1/namespaces/default/queues%s HTTP/1.0\r\nHost: 127.0.0.1\r\nContent-Length: %d\r\n\r\n%s", verb, path, len(body), body)
	}
	for name, read := range map[string]string{
		"get":      request("GET", "/q/tasks/"+id, ""),
		"await":    request("POST", "/q/tasks:await", `{"tasks":[{"id":"`+id+`"}],"wait":"0.1s"}`),
		"list":     request("GET", "/q/tasks", ""),
		"describe": request("GET", "/q", ""),
	} {
		t.Run(name, func(t *testing.T) {
			conns := make([]net.Conn, 1005)
			for i := range conns {
				conns[i], err = net.Dial("tcp", n.Addr())
				require.NoError(t, err)
				defer conns[i].Close()
			}
			for i, c := range conns {
				text := read
				if i%200 == 150 {
					text = request("POST", fmt.Sprintf("/%s%d/tasks:add", name, i), `{"tasks":[{"kind":"k"}]}`)
				}
				_, err := io.WriteString(c, text)
				require.NoError(t, err)
			}
			for _, c := range conns {
				answer, err := io.ReadAll(c)
				require.NoError(t, err)
				require.Contains(t, string(answer), " 200 OK")
				require.NotContains(t, string(answer), "OVERLOADED")
			}
		})
	}
	var calls errgroup.Group
	for range 1000 {
		calls.Go(func() error {
			_, err := despiteElections(t.Context(), tasks.GetTask, &v1.GetTaskRequest{Queue: "q", Id: id})
			return err
		})
	}
	require.NoError(t, calls.Wait(), "on one connection")
}
