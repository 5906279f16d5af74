package server

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/pprof"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
	"github.com/switchyard-dev/switchyard/internal/gateway"
)

// pages returns the HTTP routes outside the API: its description, health, metrics, facts and profiles.
func (s *Server) pages(o gateway.Options, registry *prometheus.Registry) *http.ServeMux {
	mux, admin := http.NewServeMux(), s.config.Admin
	mux.HandleFunc("/openapi.json", gateway.ServeOpenAPI)
	handle := func(path string, adminOnly bool, right access.Right, page http.HandlerFunc) {
		mux.Handle(path, gateway.GuardPage(o, path, adminOnly, right, page))
	}
	handle("/healthz", admin.Health, 0, func(w http.ResponseWriter, _ *http.Request) { writeText(w, http.StatusOK, "alive\n") })
	handle("/readyz", admin.Health, 0, func(w http.ResponseWriter, _ *http.Request) {
		if err := s.Ready(); err != nil {
			writeText(w, http.StatusServiceUnavailable, "not ready: "+err.Error()+"\n")
			return
		}
		writeText(w, http.StatusOK, "ready\n")
	})
	metrics := promhttp.HandlerFor(registry, promhttp.HandlerOpts{Registry: registry, ErrorLog: promLog{o.Logger}})
	handle("/metrics", admin.Metrics, access.Operate, metrics.ServeHTTP)
	handle(doctor.NodePath, admin.Metrics, access.Operate, s.factsPage(o.Gate))
	if s.config.Pprof {
		for name, page := range map[string]http.HandlerFunc{
			"": pprof.Index, "cmdline": pprof.Cmdline, "profile": pprof.Profile, "symbol": pprof.Symbol, "trace": pprof.Trace,
		} {
			handle("/debug/pprof/"+name, true, access.Operate, page)
		}
	}
	return mux
}

func writeText(w http.ResponseWriter, code int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(code)
	io.WriteString(w, text)
}

type promLog struct{ logger *slog.Logger }

func (l promLog) Println(v ...any) { l.logger.Error("cannot serve metrics", "err", v) }
