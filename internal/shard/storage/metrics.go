package storage

import "github.com/prometheus/client_golang/prometheus"

var (
	descRead = prometheus.NewDesc("switchyard_store_compared_bytes_total",
		"Bytes of rows that this member has read to compare them with those of the other members.", nil, nil)
	descDiffer = prometheus.NewDesc("switchyard_store_rows_differ",
		"Key ranges in which this member knows the replica set's members to differ; normally 0.", nil, nil)
	descCompared = prometheus.NewDesc("switchyard_store_compared_timestamp_seconds",
		"When this member last completed a full row comparison as the master; 0 if never.", nil, nil)
)

// collector provides the storage's metrics.
type collector struct{ s *Storage }

// Collector returns the storage's metrics for Prometheus, besides those of its engine.
func (s *Storage) Collector() prometheus.Collector { return collector{s} }

func (collector) Describe(ch chan<- *prometheus.Desc) {
	ch <- descRead
	ch <- descDiffer
	ch <- descCompared
}

func (c collector) Collect(ch chan<- prometheus.Metric) {
	ch <- prometheus.MustNewConstMetric(descRead, prometheus.CounterValue, float64(c.s.looks.read.Load()))
	ch <- prometheus.MustNewConstMetric(descDiffer, prometheus.GaugeValue, float64(len(c.s.differences())))
	ch <- prometheus.MustNewConstMetric(descCompared, prometheus.GaugeValue, float64(c.s.compared.Load()))
}
