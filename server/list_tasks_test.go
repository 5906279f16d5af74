package server

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestHTTP_tasksAreFilteredByTheParametersOfTheURL(t *testing.T) {
	s := startSmall(t, func(*Config) {})
	code, body := do(t, s, "POST", queuePath+"/tasks:add", `{"tasks":[
		{"kind":"first","json":{"n":1},"headers":{"a.b":"1","c":"2"}},
		{"kind":"second","text":"two","headers":{"a.b":"1"},"delay":"3600s"}]}`)
	require.Equal(t, http.StatusOK, code, body)
	for query, want := range map[string][]string{
		"":                                 {`"first"`, `"second"`},
		"filter.states=TASK_STATE_DELAYED": {`"second"`},
		"filter.kinds=first&filter.kinds=other&includePayloads=true":   {`"first"`, `"json":{"n":1}`},
		"filter.headers[a.b]=1&filter.headers[c]=":                     {`"first"`},
		"filter.headers[a.b]=2":                                        {`"scanned":"2"`},
		"filter.addedBefore=2001-01-01T00:00:00Z&filter.maxAttempts=0": {`"scanned":"2"`},
	} {
		code, body := get(t, s, queuePath+"/tasks?"+query)
		require.Equal(t, http.StatusOK, code, body)
		for _, text := range want {
			require.Contains(t, body, text, query)
		}
		for _, kind := range []string{`"first"`, `"second"`} {
			require.Equal(t, slices.Contains(want, kind), strings.Contains(body, kind), query)
		}
	}
	// A condition that is ignored would select too many tasks.
	for query, want := range map[string]string{
		"filter.kind=x":                           "unknown parameter",
		"filter.key[a]=x":                         "unknown parameter",
		"filter.headers[a[b]=x":                   "unknown parameter",
		"filter.headers=x":                        "[NAME]=VALUE",
		"filter.headers[a]=1&filter.headers[a]=2": "twice",
		"filter.addedAfter=yesterday":             "a time such as",
		"filter.states=daed":                      "TASK_STATE_DEAD",
	} {
		code, body := get(t, s, queuePath+"/tasks?"+query)
		require.Equal(t, http.StatusBadRequest, code, query)
		require.Contains(t, body, want, query)
	}
}

func TestCluster_aSearchNeedsNoMatchingNode(t *testing.T) {
	c := newTestCluster(t)
	c.add("store", "s1", RoleStorage)
	match := c.add("match", "", RoleMatching)
	front := c.add("front", "", RoleFrontend)
	c.bootstrap(front)
	tasks := v1.NewTaskServiceClient(connect(t, front.Server))
	add := &v1.AddTasksRequest{Queue: "q"}
	for i := range 100 {
		add.Tasks = append(add.Tasks, &v1.TaskSpec{Id: fmt.Sprintf("01968d5c-1f2a-7b3c-8d4e-%012d", i), Kind: fmt.Sprint("kind", i%10)})
	}
	_, err := despiteElections(shortly(t), tasks.AddTasks, add)
	require.NoError(t, err)
	require.NoError(t, match.stop())

	found := 0
	for req := (&v1.ListTasksRequest{Queue: "q", Filter: &v1.TaskFilter{Kinds: []string{"kind3"}}, PageSize: 3}); ; {
		page, err := despiteElections(shortly(t), tasks.ListTasks, req)
		require.NoError(t, err)
		found += len(page.GetTasks())
		if req.PageToken = page.GetNextPageToken(); req.PageToken == "" {
			break
		}
	}
	require.Equal(t, 10, found)
}

var searchTasks = flag.Int("search-tasks", 200_000, "number of waiting tasks in BenchmarkListTasks_besideAdds")

// BenchmarkListTasks_besideAdds searches a backlog on disk for 12 tasks, while producers add to the same queue. It reports
// how long a search takes, and the 99th percentile of an add with and without one. Run it with -benchtime 1x.
func BenchmarkListTasks_besideAdds(b *testing.B) {
	const needles, rounds, roundTime = 12, 4, 3 * time.Second
	s, stop := startReal(b, nil)
	defer func() { require.NoError(b, stop()) }()
	producer, operator := v1.NewTaskServiceClient(connect(b, s)), v1.NewTaskServiceClient(connect(b, s))
	fillBacklog(b, producer, *searchTasks, needles)

	var quiet, beside []time.Duration
	var searching, longestPage time.Duration
	var searches, scanned int64
	search := func() {
		found := 0
		for req := (&v1.ListTasksRequest{Queue: "q", Filter: &v1.TaskFilter{Headers: map[string]string{"customer": "needle"}}}); ; {
			began := time.Now()
			page, err := operator.ListTasks(shortly(b), req)
			require.NoError(b, err)
			searching, longestPage = searching+time.Since(began), max(longestPage, time.Since(began))
			found, scanned = found+len(page.GetTasks()), scanned+page.GetScanned()
			if req.PageToken = page.GetNextPageToken(); req.PageToken == "" {
				break
			}
		}
		require.Equal(b, needles, found)
		searches++
	}
	// The store still compacts the backlog at first, which must not count against either side.
	time.Sleep(2 * roundTime)
	// Taking turns spreads compactions and other load of the machine over both sides.
	for range rounds * b.N {
		began := time.Now()
		beside = append(beside, timeAdds(b, producer, func() {
			for time.Since(began) < roundTime {
				search()
			}
		})...)
		took := time.Since(began)
		quiet = append(quiet, timeAdds(b, producer, func() { time.Sleep(took) })...)
	}
	p99 := func(times []time.Duration) float64 {
		slices.Sort(times)
		return times[len(times)*99/100].Seconds() * 1000
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(searching.Seconds()/float64(searches), "s/search")
	b.ReportMetric(float64(scanned)/searching.Seconds(), "scanned/s")
	b.ReportMetric(longestPage.Seconds(), "s/longest-page")
	b.ReportMetric(p99(quiet), "ms/p99-quiet")
	b.ReportMetric(p99(beside), "ms/p99-beside")
	b.ReportMetric(p99(beside)/p99(quiet), "p99-ratio")
}

// fillBacklog adds n tasks with a header and 200 bytes of payload. The needles are spread evenly among them.
func fillBacklog(b *testing.B, tasks v1.TaskServiceClient, n, needles int) {
	const batch = 2000
	g, ctx := errgroup.WithContext(b.Context())
	g.SetLimit(2)
	for first := 0; first < n; first += batch {
		g.Go(func() error {
			req := &v1.AddTasksRequest{Queue: "q"}
			for i := first; i < min(first+batch, n); i++ {
				customer := fmt.Sprint(i % 1000)
				if (i+1)*needles/n > i*needles/n {
					customer = "needle"
				}
				req.Tasks = append(req.Tasks, &v1.TaskSpec{Kind: "k", Headers: map[string]string{"customer": customer}, Payload: fmt.Appendf(nil, "%200d", i)})
			}
			_, err := tasks.AddTasks(ctx, req)
			return err
		})
	}
	require.NoError(b, g.Wait())
}

// timeAdds adds about 1,000 single tasks per second while a function runs, and returns how long each took.
func timeAdds(b *testing.B, tasks v1.TaskServiceClient, during func()) (times []time.Duration) {
	ctx, cancel := context.WithCancel(b.Context())
	var mu sync.Mutex
	var adds sync.WaitGroup
	adds.Go(func() {
		// Adds do not wait for each other, or a stall would be measured only once.
		for tick := time.Tick(time.Millisecond); ctx.Err() == nil; <-tick {
			adds.Go(func() {
				began := time.Now()
				if _, err := tasks.AddTasks(b.Context(), &v1.AddTasksRequest{Queue: "q", Tasks: []*v1.TaskSpec{{Kind: "k", Payload: make([]byte, 200)}}}); err != nil {
					b.Error(err)
				}
				mu.Lock()
				defer mu.Unlock()
				times = append(times, time.Since(began))
			})
		}
	})
	defer adds.Wait()
	defer cancel()
	during()
	return
}
