package namespaces

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/internal/access/quota"
)

var (
	labels      = []string{"namespace", "quota"}
	quotaDesc   = prometheus.NewDesc("switchyard_namespace_quota", "Quotas of namespaces.", labels, nil)
	usageDesc   = prometheus.NewDesc("switchyard_namespace_usage", "What a namespace uses in the whole cluster, while this node serves it.", labels, nil)
	refusedDesc = prometheus.NewDesc("switchyard_namespace_refused_total", "Requests that this node refused, wholly or in part, because of a quota.", labels, nil)
)

func (s *Service) Describe(ch chan<- *prometheus.Desc) {
	ch <- quotaDesc
	ch <- usageDesc
	ch <- refusedDesc
}

func (s *Service) Collect(ch chan<- prometheus.Metric) {
	for name, t := range s.all() {
		t.mu.Lock()
		limits, usage := t.holder.Limits(), t.usage
		t.mu.Unlock()
		for r := range quota.Resources {
			if limits[r] != quota.Unlimited {
				ch <- prometheus.MustNewConstMetric(quotaDesc, prometheus.GaugeValue, float64(limits[r]), name, r.String())
				ch <- prometheus.MustNewConstMetric(refusedDesc, prometheus.CounterValue, float64(t.refused[r].Load()), name, r.String())
			}
			if usage != nil {
				ch <- prometheus.MustNewConstMetric(usageDesc, prometheus.GaugeValue, float64(usage[r]), name, r.String())
			}
		}
	}
}
