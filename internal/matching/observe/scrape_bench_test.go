package observe_test

import (
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/activity"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// BenchmarkScrape measures a compressed scrape, as Prometheus makes it, of 100,000 queues with the default limits. Of
// these 20,000 have a task, and 2,000 have also had failures of three kinds.
func BenchmarkScrape(b *testing.B) {
	const all, waiting, busy = 100_000, 20_000, 2000
	functions, reg := storage.NewRegistry(), prometheus.NewRegistry()
	matching.RegisterFunctions(functions)
	e, err := matching.New(matching.Options{Router: matchingtest.OpenStore(b, "", functions, 3000), Registerer: reg})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, e.Stop(context.Background())) })
	f := &matchingtest.Fixture{TB: b, Engine: e, Queues: e.Queues, Ctx: context.Background()}
	name := func(i int) string { return fmt.Sprintf("customer-%06d", i) }
	var g errgroup.Group
	g.SetLimit(64)
	for i := range all {
		// For the cost of a scrape, this is as good as a partition in memory.
		e.Activity.Enter(activity.Name{Namespace: "default", Queue: name(i)})
		g.Go(func() error { return storeQueue(f, name(i), 1, min(max(waiting-i, 0), 1)) })
	}
	require.NoError(b, g.Wait())
	for i := range busy {
		tasks := matchingtest.Specs(3)
		for k, t := range tasks {
			t.Kind = fmt.Sprint("send-invoice-", k)
		}
		f.Add(name(i), tasks...)
		for _, t := range f.Poll(name(i), 4, time.Second, time.Hour) {
			f.FailTask(name(i), &v1.FailTasksRequest_Failure{LeaseToken: t.GetLeaseToken(), NotRetryable: t.GetKind() == "kind"})
		}
	}
	for ready := float64(time.Now().Unix()); matchingtest.MetricValues(b, reg)["tasks_counted_timestamp_seconds"] < ready; {
		time.Sleep(5 * time.Second)
	}

	handler := promhttp.HandlerFor(reg, promhttp.HandlerOpts{})
	request := httptest.NewRequest(http.MethodGet, "/metrics", nil)
	request.Header.Set("Accept-Encoding", "gzip")
	var response *httptest.ResponseRecorder
	report := matchingtest.ReportCPU(b)
	for b.Loop() {
		response = httptest.NewRecorder()
		handler.ServeHTTP(response, request)
	}
	report()
	b.ReportMetric(float64(response.Body.Len())/1e6, "MB-sent")
	r, err := gzip.NewReader(response.Body)
	require.NoError(b, err)
	text, err := io.ReadAll(r)
	require.NoError(b, err)
	require.Equal(b, waiting, strings.Count(string(text), "\nswitchyard_matching_backlog_age_seconds{"))
	b.ReportMetric(float64(len(text))/1e6, "MB-text")
	b.ReportMetric(float64(strings.Count(string(text), "\nswitchyard_")), "series")
}
