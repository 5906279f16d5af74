package server

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
)

// Open connections outlive the certificates with which they were made. A cluster whose certificates have expired therefore
// looks healthy until a node restarts, unless something looks at the dates.

const expiryCheckInterval = time.Hour

// expiryWatch has the certificates of a node by the name of their setting.
type expiryWatch map[string]*certs.Source

func newExpiryWatch(c Config, registry prometheus.Registerer) (expiryWatch, error) {
	w := expiryWatch{}
	for setting, files := range map[string]TLSConfig{"tls": c.TLS, "cluster.tls": c.Cluster.TLS} {
		if files.Cert == "" {
			continue
		}
		// The listeners report files that cannot be used.
		source, err := certs.Open(certs.Files(files), slog.New(slog.DiscardHandler))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", setting, err)
		}
		w[setting] = source
	}
	if o := c.Access.OIDC; o.Issuer != "" && o.CA != "" {
		// The client for the issuer reports a file that cannot be used.
		if source, err := certs.Open(certs.Files{CA: o.CA}, slog.New(slog.DiscardHandler)); err == nil {
			w["access.oidc.ca"] = source
		}
	}
	return w, registry.Register(w)
}

var expiryDesc = prometheus.NewDesc("switchyard_certificate_expiry_timestamp_seconds",
	"When the node's certificate or its authority expires, whichever is first.", []string{"setting"}, nil)

func (w expiryWatch) Describe(ch chan<- *prometheus.Desc) { ch <- expiryDesc }

func (w expiryWatch) Collect(ch chan<- prometheus.Metric) {
	for setting, source := range w {
		ch <- prometheus.MustNewConstMetric(expiryDesc, prometheus.GaugeValue, float64(source.FirstToExpire().NotAfter.Unix()), setting)
	}
}

// check logs the certificates that have expired, or soon will.
func (w expiryWatch) check(now time.Time, logger *slog.Logger) {
	for setting, source := range w {
		c := source.FirstToExpire()
		about := []any{"setting", setting, "name", c.Subject.CommonName, "expires", c.NotAfter}
		if left := c.NotAfter.Sub(now); left <= 0 {
			logger.Error("a certificate has expired, so new connections fail; replace its files", about...)
		} else if now.After(doctor.RenewAt(c.NotBefore, c.NotAfter)) {
			logger.Warn("a certificate expires soon; replace its files", about...)
		}
	}
}
