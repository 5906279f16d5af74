package matchingtest

import (
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func (f *Fixture) ListPage(req *v1.ListTasksRequest, token string) *v1.ListTasksResponse {
	f.Helper()
	req = proto.CloneOf(req)
	req.Namespace, req.Queue, req.PageToken = "default", "q", token
	resp, err := f.ListTasks(f.Ctx, req)
	require.NoError(f, err)
	require.LessOrEqual(f, len(resp.GetTasks()), int(req.GetPageSize()))
	if req.GetScanLimit() > 0 {
		require.LessOrEqual(f, resp.GetScanned(), int64(req.GetScanLimit()))
	}
	return resp
}

// ListAll returns the tasks of all pages, how many were looked at, and the last page.
func (f *Fixture) ListAll(req *v1.ListTasksRequest) (tasks []*v1.Task, scanned int64, last *v1.ListTasksResponse) {
	f.Helper()
	for last == nil || last.GetNextPageToken() != "" {
		last = f.ListPage(req, last.GetNextPageToken())
		tasks, scanned = append(tasks, last.GetTasks()...), scanned+last.GetScanned()
	}
	return tasks, scanned, last
}

func ListedIDs(tasks []*v1.Task) []string {
	ids := []string{}
	for _, t := range tasks {
		ids = append(ids, t.GetId())
	}
	return ids
}

func InStates(states ...v1.TaskState) *v1.TaskFilter { return &v1.TaskFilter{States: states} }
