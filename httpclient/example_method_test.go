package httpclient_test

import (
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/switchyard-dev/switchyard/httpclient"
	"github.com/switchyard-dev/switchyard/retry"
)

// Searches are safe to repeat although they use POST. They are retried three times if the server
// is busy, and once after other temporary failures.
func ExampleMethod() {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Retries", r.Header.Get(retry.AttemptKey))
		w.WriteHeader(http.StatusTooManyRequests)
	}))
	defer server.Close()

	busy := retry.Is(httpclient.StatusError(http.StatusTooManyRequests))
	policy := retry.DefaultPolicy()
	policy.Retry = retry.OrElse(
		retry.Filter(retry.Limit(retry.Every(retry.Constant(time.Millisecond)), 3), busy),
		retry.Retries(1),
	)
	admission := retry.DefaultAdmission()
	transport, err := httpclient.New(httpclient.Config{
		Endpoints: []httpclient.Endpoint{{URL: server.URL}},
		Admission: &admission,
		Methods: map[string]httpclient.Method{
			"POST /search": {Policy: &policy, Idempotent: func(*http.Request) bool { return true }, ReadTimeout: time.Minute},
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer transport.Close()

	client := &http.Client{Transport: transport}
	for _, path := range []string{"/search", "/orders"} {
		resp, err := client.Post("http://catalog"+path, "text/plain", nil)
		if err != nil {
			log.Fatal(err)
		}
		resp.Body.Close()
		fmt.Printf("%s: retries %q\n", path, resp.Header.Get("Retries"))
	}
	// Output:
	// /search: retries "3"
	// /orders: retries ""
}
