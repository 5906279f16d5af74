package server

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"os"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/procfs"

	"github.com/switchyard-dev/switchyard/internal/base/redact"
	"github.com/switchyard-dev/switchyard/internal/base/safejson"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/base/version"
	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
	"github.com/switchyard-dev/switchyard/internal/gateway"
	"github.com/switchyard-dev/switchyard/internal/node"
)

// factsPage serves what `switchyard doctor` needs to know of this node. It never asks the store or another node, so it
// answers when they do not.
func (s *Server) factsPage(gate gateway.Gate) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		n := s.facts(gate)
		n.Settings = s.current.Load().withoutSecrets()
		_ = json.NewEncoder(safejson.Writer{To: w}).Encode(n) // It fails only if the client has gone.
	}
}

// factMetrics returns the metrics that facts come from. Gathering all would cost far more, with many queues.
func factMetrics(core node.Core) prometheus.Gatherer {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	if backups := core.Backups(); backups != nil {
		registry.MustRegister(backups)
	}
	switch n := core.(type) {
	case *node.Single:
		registry.MustRegister(n.StoreMetrics)
	case *node.Member:
		if store, ok := n.Group.(prometheus.Collector); ok {
			registry.MustRegister(store)
		}
	}
	return registry
}

// facts leaves out the settings.
func (s *Server) facts(gate gateway.Gate) doctor.Node {
	c, metric := *s.current.Load(), firstValues(s.factMetrics)
	host, _ := os.Hostname()
	n := doctor.Node{
		Name: c.Node.Name, ClusterID: c.Cluster.ID, Host: host, Version: version.String(), Time: time.Now().UTC(),
		Platform: runtime.GOOS + "/" + runtime.GOARCH, CPUs: runtime.GOMAXPROCS(0),
		ClockAheadSeconds: s.clockAhead().Seconds(),

		Files:        doctor.Usage{Used: uint64(metric["process_open_fds"]), Limit: min(descriptorLimit(), 1<<30)},
		Memory:       doctor.Usage{Used: uint64(metric["process_resident_memory_bytes"]), Limit: availableMemory()},
		MemoryBudget: uint64(c.Connections.MemoryBytes),

		Exposed:   slices.ContainsFunc(s.listeners, func(l *gateway.Listener) bool { return !IsLoopback(l.Addr().String()) }),
		Anonymous: gate.Open() && c.Access.AllowAnonymous, Plaintext: s.tls == nil,
	}
	n.Credentials, n.KeysUnknown = s.credentials.list()
	if cl := c.Cluster; c.clustered() {
		cl.AllowInsecure = false
		n.InsecurePeers = cl.validateSecurity() != nil
	}
	if m, ok := s.core.(*node.Member); ok && IsLoopback(m.Members.Address()) && !IsLoopback(m.Address()) && anyHost(c.Cluster.Gossip) {
		n.LoopbackGossip = m.Members.Address()
	}
	if at, ok := metric["switchyard_backup_last_success_timestamp_seconds"]; ok {
		n.LastBackup = new(int64(at))
	}
	if queues, ok := s.core.(queueJudge); ok {
		n.HistoryEvicted = queues.LastEviction()
	}
	if err := s.Ready(); err != nil {
		n.NotReady = err.Error()
	}
	if backups := s.core.Backups(); backups != nil {
		last, _ := backups.Last()
		n.Unrestored = last.GetUnrestored()
		n.HistoryMissing = metric["switchyard_restore_history_missing"] > 0
		n.AwaitsRestore = backups.AwaitsRestore()
	}
	for _, setting := range slices.Sorted(maps.Keys(s.expiry)) {
		first := s.expiry[setting].FirstToExpire()
		n.Certificates = append(n.Certificates, doctor.Certificate{
			Setting: setting, Name: first.Subject.CommonName, RenewAt: doctor.RenewAt(first.NotBefore, first.NotAfter), Expires: first.NotAfter,
		})
	}
	if c.has(RoleStorage) {
		s.addStorageFacts(&n, c, metric)
	}
	return n
}

func (s *Server) addStorageFacts(n *doctor.Node, c Config, metric map[string]float64) {
	if m, ok := s.core.(*node.Member); ok && m.Storage != nil {
		status := m.Storage.Status()
		n.ReplicaSet = c.Cluster.ReplicaSet
		n.SyncSeconds = status.SyncTime.Seconds()
		n.Elected = status.Elected
		n.Failovers = append([]time.Time{}, status.Failovers.Last...)
	}
	if single, ok := s.core.(*node.Single); ok {
		n.SyncSeconds = single.Storage.Status().SyncTime.Seconds()
	}
	n.MemoryBudget += uint64(c.Storage.BlockCacheBytes + c.Storage.MemtableBytes + c.Storage.InFlightBytes)
	switch {
	case c.Memory:
		n.Durability = "memory"
	case c.onPostgres():
		n.Durability = "postgres"
	default:
		n.Durability = c.Durability
		n.Disk = diskFacts(c.DataDir, metric)
	}
}

func diskFacts(dir string, metric map[string]float64) *doctor.Disk {
	usage, _ := vfs.Default.GetDiskUsage(dir) // Zeros stand for unknown.
	low := metric["switchyard_store_disk_low"] > 0
	return &doctor.Disk{
		Bytes: usage.TotalBytes, FreeBytes: usage.AvailBytes, Low: low,
		// A master with room also refuses tasks, if the disks of its replicas are full.
		Full:           low && metric["switchyard_store_disk_full"] > 0,
		WaitingSeconds: metric["switchyard_store_disk_waiting_seconds"], Stalls: int(metric["switchyard_store_disk_hangs_total"]),
	}
}

// clockAhead is 0 for a single node.
func (s *Server) clockAhead() time.Duration {
	if m, ok := s.core.(*node.Member); ok {
		return m.Members.ClockAhead()
	}
	return 0
}

// availableMemory returns the memory of the machine or of the process's cgroup, whichever is less, or 0 if it is unknown.
func availableMemory() uint64 {
	limit := uint64(MemoryLimit())
	if proc, err := procfs.NewDefaultFS(); err == nil {
		if m, err := proc.Meminfo(); err == nil && m.MemTotalBytes != nil && (limit == 0 || *m.MemTotalBytes < limit) {
			return *m.MemTotalBytes
		}
	}
	return limit
}

// firstValues returns the value of the first series of each gauge and counter.
func firstValues(registry prometheus.Gatherer) map[string]float64 {
	families, _ := registry.Gather() // It returns what it can.
	values := map[string]float64{}
	for _, f := range families {
		m := f.GetMetric()[0]
		values[f.GetName()] = m.GetGauge().GetValue() + m.GetCounter().GetValue()
	}
	return values
}

// secretName also matches the settings that later versions may add.
var secretName = regexp.MustCompile(`secret|password|token|credential|key$`)

// withoutSecrets returns the settings by their names, in a form that can be shown to others.
func (c Config) withoutSecrets() map[string]string {
	all := map[string]string{}
	for _, s := range Settings() {
		all[s.Name] = c.shown(s)
	}
	return all
}

// shown returns the value of a setting as it is written in a file, but without secrets.
func (c Config) shown(s Setting) string {
	if value, ok := c.Alerts.shown(s.Name); ok {
		return value
	}
	v := reflect.ValueOf(c).FieldByIndex(s.index)
	value := written(v)
	switch u, err := url.Parse(value); {
	case s.Name == "access.rules":
		value = text.Plural(v.Len(), "rule") // They name people.
	case value == "" || s.isPath():
	case secretName.MatchString(s.Name), s.Name == "postgres.url":
		value = "REDACTED"
	case err == nil && u.Host != "":
		value = u.Scheme + "://" + u.Host // Any other part of a URL may be a credential.
	}
	return redact.String(value)
}
