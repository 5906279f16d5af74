package server

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/access/audit"
	"github.com/switchyard-dev/switchyard/internal/base/traceexport"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

// DefaultListen is the default address of nodes and clients.
const DefaultListen = "127.0.0.1:7480"

// Durability modes.
const (
	// DurabilityFsync acknowledges a write after it is on stable storage.
	DurabilityFsync = "fsync"
	// DurabilityInterval syncs the log every SyncInterval. If the machine
	// crashes, writes acknowledged since the last sync may be lost. A crash of
	// the process alone loses nothing.
	DurabilityInterval = "interval"
)

// Roles of a node.
const (
	RoleFrontend = "frontend"
	RoleMatching = "matching"
	RoleStorage  = "storage"
)

// Config is the configuration of a node. The yaml names are the names of the
// settings, with dots for nested ones ("log.level"). docs/configuration.md
// lists all settings.
type Config struct {
	// Listen is the address to listen on, "host:port". Port 0 picks a free
	// port.
	Listen string `yaml:"listen"`
	// Advertise is the address that clients use, "host:port", if it differs
	// from Listen.
	Advertise string `yaml:"advertise"`
	// Admin has the settings of the address for operators.
	Admin AdminConfig `yaml:"admin"`
	// Health has the settings of the address for health checks.
	Health HealthConfig `yaml:"health"`
	// Console has the settings of the web console.
	Console ConsoleConfig `yaml:"console"`
	// Roles determines what the node runs. A single node runs all three roles.
	Roles []string `yaml:"roles"`
	// Node identifies the node.
	Node NodeConfig `yaml:"node"`
	// Cluster makes the node part of a cluster.
	Cluster ClusterConfig `yaml:"cluster"`
	// DataDir is the data directory, which is created if it does not exist.
	DataDir string `yaml:"data_dir"`
	// Memory keeps all data in memory. It is lost when the node stops.
	Memory bool `yaml:"memory"`
	// Postgres keeps all data in PostgreSQL, in the place of DataDir.
	Postgres PostgresConfig `yaml:"postgres"`
	// Durability is "fsync" or "interval".
	Durability string `yaml:"durability"`
	// SyncInterval is the time between syncs of the log with durability
	// "interval".
	SyncInterval time.Duration `yaml:"sync_interval"`
	// BucketCount is the number of virtual buckets, which is fixed when the
	// store is created.
	BucketCount int `yaml:"bucket_count"`
	// AutoCreateQueues creates a queue when it gets its first task or its first
	// poll.
	AutoCreateQueues bool `yaml:"auto_create_queues"`
	// ShutdownTimeout is how long a stopping node waits for calls in progress.
	ShutdownTimeout time.Duration `yaml:"shutdown_timeout"`
	// TLS encrypts the connections of clients on Listen.
	TLS TLSConfig `yaml:"tls"`
	// Access decides who may do what.
	Access AccessConfig `yaml:"access"`
	// Connections limits the connections of clients.
	Connections ConnectionsConfig `yaml:"connections"`
	// Pprof serves profiles at /debug/pprof.
	Pprof bool `yaml:"pprof"`
	// Log has the settings of the log.
	Log LogConfig `yaml:"log"`
	// Tracing has the settings of OpenTelemetry tracing.
	Tracing TracingConfig `yaml:"tracing"`
	// Alerts says where the node sends alerts.
	Alerts AlertsConfig `yaml:"alerts"`
	// Matching has the limits of task queues.
	Matching MatchingConfig `yaml:"matching"`
	// Storage has the settings of the storage engine.
	Storage StorageConfig `yaml:"storage"`
	// Rebalancer has the settings of the rebalancer, which distributes buckets
	// over the replica sets.
	Rebalancer RebalancerConfig `yaml:"rebalancer"`
	// Restore has the settings for a node that replaces a lost one.
	Restore RestoreConfig `yaml:"restore"`
	// Limits limits requests and work in progress.
	Limits api.Limits `yaml:"limits"`

	// tildeDataDir is set if the file says "data_dir: ~", which is null in YAML, and the default applies for that reason.
	tildeDataDir bool
}

// ConnectionsConfig limits the connections of clients. When a limit is reached, new connections
// replace idle ones. If none is idle, they are refused.
type ConnectionsConfig struct {
	// Max is the maximum number of connections. It is lower if the process may not open as many
	// files, because the store needs some too.
	Max int `yaml:"max"`
	// PerAddress is the maximum number of connections from a single IP address.
	PerAddress int `yaml:"per_address"`
	// MemoryBytes is the memory for the requests and responses of all connections.
	MemoryBytes int64 `yaml:"memory_bytes"`
	// MemoryBytesEach is the same for a single connection, which never gets more than half of MemoryBytes.
	MemoryBytesEach int64 `yaml:"memory_bytes_each"`
	// TransferTimeout is how long a client may take to send a request or to read a response.
	TransferTimeout time.Duration `yaml:"transfer_timeout"`
	// RefusalsPerSecond is how many refused requests an IP address may cause before it is slowed down; 0 for any number.
	RefusalsPerSecond int `yaml:"refusals_per_second"`
}

// RestoreConfig has the settings for a node that replaces a lost one.
type RestoreConfig struct {
	// Wait refuses clients until a backup has been restored. It has no effect on a store that has data.
	Wait bool `yaml:"wait"`
}

// LogConfig has the settings of the log.
type LogConfig struct {
	// Level is "debug", "info", "audit", "warn" or "error".
	Level string `yaml:"level"`
	// Format is "text" or "json".
	Format string `yaml:"format"`
}

// MatchingConfig limits the memory and the work of task queues. Most limits
// apply to each partition.
type MatchingConfig struct {
	// Partitions is the number of partitions of a new queue whose configuration
	// does not set one. 0 means 1 on a single node and
	// matching.DefaultPartitions in a cluster.
	Partitions int `yaml:"partitions"`
	// Placement is how a new cluster chooses the owners of partitions: "master"
	// or "ring". Empty means "master", unless Spread differs from its default.
	// It has no effect once the store exists.
	Placement string `yaml:"placement"`
	// Spread places several partitions of a queue on consecutive nodes of the
	// hash ring. It must be the same on all nodes of a cluster.
	Spread SpreadConfig `yaml:"spread"`
	// KeepCompleted is how long tasks are kept after their end, in queues that do
	// not set it. It should be the same on all nodes of a cluster.
	KeepCompleted time.Duration `yaml:"keep_completed"`
	// IdleTime is the time without use after which a partition is unloaded from
	// memory.
	IdleTime time.Duration `yaml:"idle_time"`
	// MaxPartitions is the maximum number of partitions in memory.
	MaxPartitions int `yaml:"max_partitions"`
	// MemoryBytes is the memory of all partitions, beyond which those that are
	// not in use are unloaded early.
	MemoryBytes int64 `yaml:"memory_bytes"`
	// MetricQueues is the number of queues that have counters and histograms of
	// their own: the busiest ones. The others are summed up.
	MetricQueues int `yaml:"metric_queues"`
	// MetricBacklogs is the number of queues whose tasks are counted by name:
	// those with the most tasks. The others are summed up.
	MetricBacklogs int `yaml:"metric_backlogs"`
	// HistoryQueues is the number of queues whose last hour is kept in memory. Queues
	// without tasks or workers do not count. 0 turns the history off.
	HistoryQueues int `yaml:"history_queues"`
	// Leases is the maximum number of tasks of a partition that workers can
	// hold at the same time. Further polls wait.
	Leases int `yaml:"leases"`
	// WaitingPolls is the maximum number of waiting polls of a partition.
	WaitingPolls int `yaml:"waiting_polls"`
	// Keys is the maximum number of keys that have tasks in a partition.
	Keys int `yaml:"keys"`
	// WindowTasks and WindowBytes limit the ready tasks of a partition that are
	// kept in memory. The rest stays in the store.
	WindowTasks int `yaml:"window_tasks"`
	WindowBytes int `yaml:"window_bytes"`
	// ScheduleBytes limits the schedules of a queue, which are all in memory.
	ScheduleBytes int `yaml:"schedule_bytes"`
	// PendingCalls and PendingBytes limit the calls and writes that are queued
	// for a partition.
	PendingCalls int `yaml:"pending_calls"`
	PendingBytes int `yaml:"pending_bytes"`
	// PollBytes is the approximate maximum size of a poll's response. The
	// default fits the 4 MiB that gRPC clients accept by default.
	PollBytes int `yaml:"poll_bytes"`
}

// StorageConfig has the settings of the storage engine.
type StorageConfig struct {
	// BlockCacheBytes is the size of the cache for table blocks.
	BlockCacheBytes int64 `yaml:"block_cache_bytes"`
	// MemtableBytes is the size of a memtable.
	MemtableBytes int64 `yaml:"memtable_bytes"`
	// MinFreeBytes is the free disk space below which adds fail with DISK_FULL.
	// 0 stands for 5 % of the disk, at most 1 GiB. Small disks need more; see docs/sizing.md.
	MinFreeBytes int64 `yaml:"min_free_bytes"`
	// SnapshotLogBytes is the log size that triggers a snapshot, after which
	// the log is truncated. It limits the recovery time after a crash.
	SnapshotLogBytes int64 `yaml:"snapshot_log_bytes"`
	// InFlightCommands and InFlightBytes limit the writes in progress.
	InFlightCommands int   `yaml:"in_flight_commands"`
	InFlightBytes    int64 `yaml:"in_flight_bytes"`
	// CopyBytesPerSecond is the maximum rate at which moving buckets are
	// copied. The node copies more slowly while its writes are slow.
	CopyBytesPerSecond int64 `yaml:"copy_bytes_per_second"`
	// CompareBytesPerSecond is the rate at which each member of a replica set
	// reads its rows to compare them with the other members. This happens once
	// an hour, or as often as the rate allows. Tables are verified at the same
	// rate. 0 turns both off.
	CompareBytesPerSecond int64 `yaml:"compare_bytes_per_second"`
}

// DefaultConfig returns the default configuration.
func DefaultConfig() Config {
	return Config{
		Listen:           DefaultListen,
		Roles:            []string{RoleFrontend, RoleMatching, RoleStorage},
		DataDir:          "./switchyard-data",
		Durability:       DurabilityFsync,
		SyncInterval:     100 * time.Millisecond,
		BucketCount:      3000,
		AutoCreateQueues: true,
		ShutdownTimeout:  10 * time.Second,
		Connections:      ConnectionsConfig{Max: 50_000, PerAddress: 10_000, MemoryBytes: 1 << 30, MemoryBytesEach: 512 << 20, TransferTimeout: time.Minute, RefusalsPerSecond: 1000},
		Log:              LogConfig{Level: "info", Format: "text"},
		Alerts:           AlertsConfig{After: defaultAlertsAfter, LateAfter: defaultLateAfter},
		Matching: MatchingConfig{
			Spread:        SpreadConfig{Size: routing.DefaultBatchSize},
			IdleTime:      5 * time.Minute,
			MaxPartitions: 100_000,
			MemoryBytes:   256 << 20,
			MetricQueues:  1000,
			HistoryQueues: 10_000,
			Leases:        100_000,
			Keys:          1_000_000,
			WaitingPolls:  10_000,
			WindowTasks:   8192,
			WindowBytes:   16 << 20,
			ScheduleBytes: 32 << 20,
			PendingCalls:  10_000,
			PendingBytes:  32 << 20,
			PollBytes:     3_500_000,

			MetricBacklogs: 20_000,
		},
		Cluster: ClusterConfig{
			Listen:       DefaultClusterListen,
			Gossip:       DefaultGossip,
			ReplicaSet:   "s1",
			AlignChanges: time.Second,
			Detection:    membership.DefaultDetection,
		},
		Rebalancer: RebalancerConfig{Threshold: 1, MaxSending: 100, MaxReceiving: 100, MaxSendingBytes: 64 << 20, BusyShare: 0.2},
		Storage: StorageConfig{
			BlockCacheBytes:    64 << 20,
			MemtableBytes:      64 << 20,
			SnapshotLogBytes:   128 << 20,
			InFlightCommands:   16384,
			InFlightBytes:      256 << 20,
			CopyBytesPerSecond: 320 << 20,

			CompareBytesPerSecond: 4 << 20,
		},
		Limits: api.DefaultLimits(),
	}
}

// Validate returns an error that names the first invalid setting, or nil.
func (c Config) Validate() error {
	if err := checkAddress(c.Listen); err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	for _, r := range c.Roles {
		switch r {
		case RoleFrontend, RoleMatching, RoleStorage:
		default:
			return fmt.Errorf("roles: %q is not a role; use frontend, matching and storage", r)
		}
	}
	if err := cmp.Or(c.Admin.validate(), c.Health.validate(), c.Console.validate(), c.validateAccess(), c.validateCluster(), c.validatePostgres(), c.Tracing.validate(), c.Alerts.validate()); err != nil {
		return err
	}
	if t := c.TLS; t != (TLSConfig{}) && (t.Cert == "" || t.Key == "") {
		return errors.New("tls: set both cert and key")
	}
	if c.DataDir == "" && !c.Memory && !c.Postgres.given() {
		return errors.New("data_dir: required; set a directory, postgres.url or memory: true")
	}
	if c.Durability != DurabilityFsync && c.Durability != DurabilityInterval {
		return fmt.Errorf("durability: %q is unknown; use fsync or interval", c.Durability)
	}
	if _, err := c.Log.level(); err != nil {
		return fmt.Errorf("log.level: %w", err)
	}
	if f := c.Log.Format; f != "text" && f != "json" {
		return fmt.Errorf("log.format: %q is unknown; use text or json", f)
	}
	if err := c.validateRanges(); err != nil {
		return err
	}
	if err := c.Limits.Validate(); err != nil {
		return fmt.Errorf("limits.%w", err)
	}
	return nil
}

// validateRanges checks the numeric settings. Each minimum is the least that works. Each maximum is far above any
// sensible value, and catches mistakes such as a wrong unit.
func (c Config) validateRanges() error {
	return cmp.Or(
		between("sync_interval", c.SyncInterval, time.Millisecond, time.Minute),
		between("shutdown_timeout", c.ShutdownTimeout, 0, time.Hour),
		between("connections.max", c.Connections.Max, 1, 10_000_000),
		between("connections.per_address", c.Connections.PerAddress, 1, 10_000_000),
		between("connections.memory_bytes", c.Connections.MemoryBytes, 16<<20, 1<<40),
		between("connections.memory_bytes_each", c.Connections.MemoryBytesEach, 8<<20, 1<<40),
		between("connections.transfer_timeout", c.Connections.TransferTimeout, time.Second, time.Hour),
		between("connections.refusals_per_second", c.Connections.RefusalsPerSecond, 0, 1_000_000),
		between("bucket_count", c.BucketCount, 1, 1_000_000),

		between("storage.block_cache_bytes", c.Storage.BlockCacheBytes, 1<<20, 1<<40),
		between("storage.memtable_bytes", c.Storage.MemtableBytes, 1<<20, 1<<30),
		between("storage.min_free_bytes", c.Storage.MinFreeBytes, 0, 1<<50),
		between("storage.snapshot_log_bytes", c.Storage.SnapshotLogBytes, 1<<20, 1<<40),
		between("storage.in_flight_commands", c.Storage.InFlightCommands, 1, 10_000_000),
		between("storage.in_flight_bytes", c.Storage.InFlightBytes, 1<<20, 1<<40),
		between("storage.copy_bytes_per_second", c.Storage.CopyBytesPerSecond, 1<<20, 1<<40),
		between("storage.compare_bytes_per_second", c.Storage.CompareBytesPerSecond, 0, 1<<40),

		between("matching.keep_completed", c.Matching.KeepCompleted, 0, 365*24*time.Hour),
		between("matching.idle_time", c.Matching.IdleTime, time.Second, 24*time.Hour),
		between("matching.partitions", c.Matching.Partitions, 0, routing.MaxPartitions),
		between("matching.max_partitions", c.Matching.MaxPartitions, 1, 10_000_000),
		between("matching.memory_bytes", c.Matching.MemoryBytes, 1<<20, 1<<40),
		between("matching.metric_queues", c.Matching.MetricQueues, 0, 1_000_000),
		between("matching.metric_backlogs", c.Matching.MetricBacklogs, 0, 1_000_000),
		between("matching.history_queues", c.Matching.HistoryQueues, 0, 200_000),
		between("matching.leases", c.Matching.Leases, 1, 100_000_000),
		between("matching.keys", c.Matching.Keys, 1, 100_000_000),
		between("matching.waiting_polls", c.Matching.WaitingPolls, 1, 10_000_000),
		between("matching.window_tasks", c.Matching.WindowTasks, 16, 10_000_000),
		between("matching.window_bytes", c.Matching.WindowBytes, 1<<16, 1<<34),
		between("matching.schedule_bytes", c.Matching.ScheduleBytes, 1<<10, 1<<30),
		between("matching.pending_calls", c.Matching.PendingCalls, 1, 10_000_000),
		between("matching.pending_bytes", c.Matching.PendingBytes, 1<<16, 1<<34),
		between("matching.poll_bytes", c.Matching.PollBytes, 1<<10, 1<<30),
	)
}

// between returns an error when a setting is out of its range, which includes low and high.
func between[T cmp.Ordered](name string, value, low, high T) error {
	if value < low || value > high {
		return fmt.Errorf("%s: %v is out of range; it must be between %v and %v", name, value, low, high)
	}
	return nil
}

// level returns the level that Level names.
func (c LogConfig) level() (slog.Level, error) {
	switch c.Level {
	case "debug":
		return slog.LevelDebug, nil
	case "info":
		return slog.LevelInfo, nil
	case "audit":
		return audit.Level, nil
	case "warn":
		return slog.LevelWarn, nil
	case "error":
		return slog.LevelError, nil
	}
	return 0, fmt.Errorf("%q is unknown; use debug, info, audit, warn or error", c.Level)
}

// checkAddress returns an error unless address is host:port.
func checkAddress(address string) error {
	if _, rest, ok := strings.Cut(address, "://"); ok {
		host, _, _ := strings.Cut(rest, "/")
		return fmt.Errorf("%q is a URL; use its host and port: %s", address, host)
	}
	if _, _, err := net.SplitHostPort(address); err != nil {
		return fmt.Errorf("%q is not host:port, such as 127.0.0.1:7480 or [::1]:7480", address)
	}
	return nil
}

// TracingConfig has the settings of OpenTelemetry tracing; see docs/tracing.md.
type TracingConfig struct {
	// Endpoint is the URL of a collector that accepts OTLP over HTTP. If it is
	// empty, the node records no spans.
	Endpoint string `yaml:"endpoint"`
}

func (c TracingConfig) validate() error {
	if c.Endpoint == "" {
		return nil
	}
	if err := traceexport.CheckEndpoint(c.Endpoint); err != nil {
		return fmt.Errorf("tracing.endpoint: %w", err)
	}
	return nil
}
