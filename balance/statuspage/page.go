package statuspage

import (
	_ "embed"
	"encoding/json"
	"html/template"
	"net/http"
	"strings"

	"github.com/switchyard-dev/switchyard/balance"
)

//go:embed page.html
var source string

var page = template.Must(template.New("page").Parse(source))

// Handler returns a handler that shows the balancers of the registries; nil
// registries are skipped. It answers GET and HEAD at any path: with JSON if the
// query has format=json or the Accept header names application/json, and
// otherwise with HTML. The query parameter "name" selects balancers by name.
//
// The handler is safe for concurrent use. It reveals the addresses of servers
// and checks no credentials, so serve it only to operators.
func Handler(registries ...*balance.Registry) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			h.Set("Allow", "GET, HEAD")
			http.Error(w, "the status page is read-only; use GET", http.StatusMethodNotAllowed)
			return
		}
		query := r.URL.Query()
		view := describe(registries, query.Get("name"))
		h.Set("Cache-Control", "no-store")
		h.Set("X-Content-Type-Options", "nosniff")
		// Writing fails only if the reader has gone, and then nobody can be told.
		if query.Get("format") == "json" || strings.Contains(r.Header.Get("Accept"), "application/json") {
			h.Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(view)
			return
		}
		h.Set("Content-Type", "text/html; charset=utf-8")
		h.Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'")
		_ = page.Execute(w, view)
	})
}
