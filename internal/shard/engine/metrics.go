package engine

import "github.com/prometheus/client_golang/prometheus"

// Collect sends the metrics that all engines have in common.
func (s Status) Collect(ch chan<- prometheus.Metric) {
	gauge := func(name, help string, v float64) {
		ch <- prometheus.MustNewConstMetric(prometheus.NewDesc("switchyard_store_"+name, help, nil, nil), prometheus.GaugeValue, v)
	}
	flag := map[bool]float64{true: 1}
	gauge("master", "1 when this member is the master of its group.", flag[s.State == Master])
	gauge("failed", "1 if the store has failed and rejects all calls.", flag[s.Err != nil])
	gauge("voteless", "1 while this member has no vote, because it is catching up or belongs to no group.", flag[s.Voteless])
	gauge("term", "Current term of this member.", float64(s.Term))
	gauge("members", "Members of the group.", float64(len(s.Members)))
	gauge("applied_index", "Index of the last applied command.", float64(s.Applied))
	gauge("in_flight_commands", "Commands in flight.", float64(s.InFlight))
	gauge("in_flight_bytes", "Argument bytes of commands in flight.", float64(s.InFlightBytes))
	gauge("log_bytes_since_snapshot", "Bytes logged since the last snapshot.", float64(s.LogBytes))
}
