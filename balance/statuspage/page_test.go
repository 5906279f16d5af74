package statuspage_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/balance/statuspage"
)

func ExampleHandler() {
	// Set this as balance.Config.Registry. For gRPC, use grpcbalance.Registry().
	var registry balance.Registry
	mux := http.NewServeMux()
	mux.Handle("/debug/balancers", statuspage.Handler(&registry))

	w := httptest.NewRecorder()
	mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/debug/balancers?format=json", nil))
	fmt.Print(w.Body)
	// Output: {"balancers":[]}
}

func TestHandler_showsBalancersAsHTMLAndJSON(t *testing.T) {
	var registry balance.Registry
	b, err := balance.New(balance.Config{Name: "<shop>", Registry: &registry, Policy: balance.Aperture{Peer: balance.Peer{ID: 1, Total: 3}}, FailFast: &balance.FailFast{}})
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Update([]balance.Endpoint{{Address: "a"}, {Address: "b", Replica: 1, Weight: 1.0 / 3}}); err != nil {
		t.Fatal(err)
	}
	b.Nodes()[0].Connected(false)
	expect := func(method, target, accept string, parts ...string) {
		t.Helper()
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, target, nil)
		r.Header.Set("Accept", accept)
		statuspage.Handler(nil, &registry).ServeHTTP(w, r)
		for _, part := range parts {
			if !strings.Contains(w.Body.String(), part) {
				t.Errorf("%s %s lacks %q:\n%s", method, target, part, w.Body)
			}
		}
	}
	expect("GET", "/", "", "&lt;shop&gt;", "1 open, 1 busy", "client 1 of 3", "b #1", ">0.33333<", "busy</b>, ejected", "</html>")
	expect("GET", "/", "application/json", `"size":2,"open":1,"busy":1`, `"status":"busy","ejected":true`, `"peers":3`)
	expect("GET", "/?format=json&name=other", "", `{"balancers":[]}`)
	expect("POST", "/", "", "read-only")
	b.Close()
	expect("GET", "/", "", "No balancers")
}
