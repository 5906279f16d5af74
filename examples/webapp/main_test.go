package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

func call(yard *switchyardtest.Server, method, path string) string {
	w := httptest.NewRecorder()
	routes(yard.Client).ServeHTTP(w, httptest.NewRequest(method, path, nil))
	return w.Body.String()
}

func TestReport_canBeDownloadedForAnHour(t *testing.T) {
	yard := switchyardtest.Start(t)
	id := call(yard, "POST", "/reports?year=2028")
	yard.RequireAdded(t, queue, switchyard.Task{ID: id, Kind: "report", Payload: []byte("2028")})
	yard.Drain(t, report(0)).RequireCompleted(t)
	require.Contains(t, call(yard, "GET", "/reports/"+id+"/events"), "event: end")
	require.Contains(t, call(yard, "GET", "/reports/"+id), "February,29\n")
	yard.Advance(t, 2*time.Hour)
	require.Contains(t, call(yard, "GET", "/reports/"+id), "no longer kept.")
}

func TestReport_stopsWhenItIsCancelled(t *testing.T) {
	yard := switchyardtest.Start(t)
	id := call(yard, "POST", "/reports?year=2028")
	yard.Drain(t, switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
		call(yard, "DELETE", "/reports/"+id)
		return report(time.Hour)(ctx, job)
	}))
	require.Contains(t, call(yard, "GET", "/reports/"+id), "The report is cancelled.")
}

func TestReport_givesUpOnABadYear(t *testing.T) {
	switchyardtest.Start(t).Run(t, report(0), switchyard.Task{Kind: "report", Payload: []byte("soon")}).RequireNotRetryable(t)
}

func TestServe_answersWhileItStops(t *testing.T) {
	yard, listener := switchyardtest.Start(t), httptest.NewUnstartedServer(nil).Listener
	call(yard, "POST", "/reports")
	ctx, stop := context.WithCancel(t.Context())
	answer := &http.Response{}
	require.NoError(t, serve(ctx, yard.Client, listener, func(context.Context, *switchyard.Job) (err error) {
		stop()
		answer, err = http.Post("http://"+listener.Addr().String()+"/reports", "", nil)
		return err
	}))
	require.Equal(t, http.StatusOK, answer.StatusCode)
}
