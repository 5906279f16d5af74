// Package httpclient provides an http.RoundTripper that distributes requests
// over a set of endpoints, with the load balancing of package balance and the
// retries of package retry.
//
//	transport, err := httpclient.New(httpclient.Config{
//		Service:   "catalog",
//		Endpoints: []httpclient.Endpoint{{URL: "http://10.0.0.1:8080"}, {URL: "http://10.0.0.2:8080"}},
//	})
//	client := &http.Client{Transport: transport}
//	resp, err := client.Get("http://catalog/items/7")
//
// These requests are sent again:
//
//   - requests with any method for which no connection could be established, that were never
//     sent, or that the server refused (a NACK);
//   - idempotent requests whose connection broke, whose attempt timed out, or that were answered
//     with 429, 502, 503 or 504.
//
// A request is never retried if the server or the caller marked it as not
// retryable. A request with a body can only be sent again if it has GetBody,
// which http.NewRequest sets for buffers and strings, or if none of the body
// has been read. As with net/http, an upload can go on after the header of the
// response has arrived, and closing a request body must interrupt its Read.
//
// Servers call [Refuse] for a request that they have not started to process,
// and [MarkNever] if no attempt can succeed.
package httpclient
