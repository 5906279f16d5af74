package gateway

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/access/audit"
	"github.com/switchyard-dev/switchyard/internal/net/port"
)

var (
	errCrossOrigin = reason.New(codes.PermissionDenied, reason.AccessDenied, nil, "requests from web pages of other origins are not allowed")
	errUnknownHost = reason.New(codes.PermissionDenied, reason.AccessDenied, nil,
		"unknown name in the Host header; use the node's IP address, or add the name to access.hosts")
	errNotJSON = reason.New(codes.InvalidArgument, reason.InvalidRequest, nil,
		"the request needs the header Content-Type: application/json")
)

// guardBrowsers keeps web pages from using a visitor's browser to reach the node.
func guardBrowsers(next http.Handler, o Options) http.Handler {
	origins := http.NewCrossOriginProtection()
	// A page can point its own name at the node's address, and so become the same origin. That
	// gains it nothing if TLS checks the name, or if calls need credentials.
	rebound := func(r *http.Request) bool {
		if OriginOf(r.Context()).encrypted || o.Gate.closed() || r.URL.Path == "/healthz" || r.URL.Path == "/readyz" {
			return false
		}
		host := port.Host(r.Host)
		if slices.ContainsFunc(o.Hosts, func(name string) bool { return strings.EqualFold(name, host) }) {
			return false
		}
		_, err := netip.ParseAddr(host)
		return err != nil
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var err error
		switch {
		case origins.Check(r) != nil:
			err = errCrossOrigin
		case rebound(r):
			err = errUnknownHost
		case strings.HasPrefix(r.URL.Path, "/v1/") && !takenAsJSON(r):
			err = errNotJSON
		default:
			next.ServeHTTP(w, r)
			return
		}
		if audit.Refusal(err) {
			o.Gate.AuditCall(r.Context(), nil, r.URL.Path, nil)(err)
		}
		// The body is not worth waiting for.
		w.Header().Set("Connection", "close")
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(httpHeaderTimeout))
		writeError(w, r, o.Logger, err)
	})
}

// takenAsJSON reports whether the content type of a request is acceptable. A browser has to declare JSON, which
// HTML forms cannot do. Other clients may also send what curl and most HTTP libraries send by default.
func takenAsJSON(r *http.Request) bool {
	// A page can remove none of these headers from a request to another origin without a preflight.
	browser := r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") != "" || strings.HasPrefix(r.UserAgent(), "Mozilla/")
	media, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";")
	switch strings.ToLower(strings.TrimSpace(media)) {
	case "application/json":
		return true
	case "":
		return !browser || r.ContentLength == 0
	case "application/x-www-form-urlencoded":
		return !browser
	}
	return false
}
