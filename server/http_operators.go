package server

import (
	"context"
	"net/http"
	"net/http/pprof"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"google.golang.org/grpc/metadata"

	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/method"
)

// withAuthorization returns the context of a request with its credential where the gate looks for it.
func withAuthorization(r *http.Request) context.Context {
	if values := r.Header.Values("Authorization"); len(values) > 0 {
		return metadata.NewIncomingContext(r.Context(), metadata.MD{"authorization": values})
	}
	return r.Context()
}

// handleOperators adds the pages for health, metrics and profiles.
func handleOperators(mux *http.ServeMux, o httpOptions) {
	handle := func(path string, adminOnly bool, right access.Right, next http.HandlerFunc) {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			ctx := withAuthorization(r)
			var err error
			if adminOnly {
				err = o.gate.adminOnly(ctx)
			}
			if err == nil && right != 0 {
				_, err = o.gate.authorize(ctx, &method.Method{Short: r.Method + " " + path, Right: right})
			}
			if err != nil {
				writeError(w, r, o.logger, err)
				return
			}
			if r.ContentLength == 0 {
				keepHeaders(r)
			}
			next(w, r)
		})
	}
	admin := o.config.Admin
	handle("/healthz", admin.Health, 0, func(w http.ResponseWriter, _ *http.Request) { writeText(w, http.StatusOK, "alive\n") })
	handle("/readyz", admin.Health, 0, func(w http.ResponseWriter, _ *http.Request) {
		if err := o.ready(); err != nil {
			writeText(w, http.StatusServiceUnavailable, "not ready: "+err.Error()+"\n")
			return
		}
		writeText(w, http.StatusOK, "ready\n")
	})
	metrics := promhttp.HandlerFor(o.registry, promhttp.HandlerOpts{Registry: o.registry, ErrorLog: promLog{o.logger}})
	handle("/metrics", admin.Metrics, access.Operate, metrics.ServeHTTP)
	if o.config.Pprof {
		for name, page := range map[string]http.HandlerFunc{
			"": pprof.Index, "cmdline": pprof.Cmdline, "profile": pprof.Profile, "symbol": pprof.Symbol, "trace": pprof.Trace,
		} {
			handle("/debug/pprof/"+name, true, access.Operate, page)
		}
	}
}
