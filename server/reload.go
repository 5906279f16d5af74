package server

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"reflect"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/node"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// reloadable reports whether a setting can change while the node runs.
func reloadable(name string) bool {
	switch name {
	case "log.level", "shutdown_timeout", "auto_create_queues", "cluster.seeds",
		"storage.min_free_bytes", "storage.copy_bytes_per_second", "storage.compare_bytes_per_second":
		return true
	case "limits.request_bytes", "limits.batch_items", "limits.header_count", "limits.payload_bytes", "limits.name_bytes", "limits.identity_bytes":
		return false // the transports size their buffers and the memory of calls by them
	case "alerts.state_file":
		return false
	}
	return strings.HasPrefix(name, "alerts.") || strings.HasPrefix(name, "limits.") || strings.HasPrefix(name, "rebalancer.")
}

// boundToData has the settings that even a restart cannot change, with the advice to give.
var boundToData = map[string]string{
	"bucket_count":        "can only be doubled, see: switchyard shard split --help",
	"cluster.id":          "is fixed for a data directory",
	"cluster.replica_set": "is fixed for a data directory",
	"node.name":           "is fixed for a data directory",
}

// Change is a setting that Reload has changed. The values are written as in a file, without their secrets.
type Change struct{ Setting, From, To string }

// changesTo compares two configurations. The error names all settings that a running node cannot change, but not
// their values, since some are secrets.
func (c Config) changesTo(next Config) ([]Change, error) {
	var changes []Change
	var refused []string
	for _, s := range Settings() {
		from, to := written(reflect.ValueOf(c).FieldByIndex(s.index)), written(reflect.ValueOf(next).FieldByIndex(s.index))
		switch {
		case from == to:
		case s.Reloadable:
			changes = append(changes, Change{s.Name, c.shown(s), next.shown(s)})
		case boundToData[s.Name] != "":
			refused = append(refused, s.Name+" "+boundToData[s.Name])
		default:
			refused = append(refused, s.Name+" needs a restart")
		}
	}
	if refused != nil {
		return nil, errors.New(strings.Join(refused, "; "))
	}
	return changes, nil
}

// SetConfigSource sets the function from which Reload, and so `switchyard reload`, gets the new configuration.
func (s *Server) SetConfigSource(load func() (Config, error)) {
	s.reloading.Lock()
	defer s.reloading.Unlock()
	s.source = load
}

// Reload reads the configuration from its source, applies it to the running node, and logs and returns what has
// changed. It applies all changes or none: if the configuration is invalid, or differs in a setting that is not
// [Setting.Reloadable], the error says so and the node continues as before. log.level can only change if the node's
// logger came from [Config.NewLogger]. Reload is safe for concurrent use.
func (s *Server) Reload() ([]Change, error) {
	changes, err := s.reloadAndLog()
	// Calls of operators are audited on their way in. A signal does not pass there.
	s.audit.Record(&access.Identity{Name: "local process"}, netip.IPv6Loopback(), "ReloadConfig", changesProto(changes), reloadError(err))
	return changes, err
}

func (s *Server) reloadAndLog() ([]Change, error) {
	s.reloading.Lock()
	defer s.reloading.Unlock()
	changes, err := s.reload()
	if err != nil {
		s.logger.Error("the configuration was not reloaded", "err", err)
		return nil, fmt.Errorf("nothing was changed: %w", err)
	}
	s.logger.Info("configuration reloaded", "changes", len(changes))
	for _, c := range changes {
		s.logger.Info("setting changed", "setting", c.Setting, "from", c.From, "to", c.To)
	}
	return changes, nil
}

func (s *Server) reload() ([]Change, error) {
	if s.source == nil {
		return nil, errors.New("this node was started without a configuration file")
	}
	next, err := s.source()
	if err != nil {
		return nil, err
	}
	if err := next.Validate(); err != nil {
		return nil, err
	}
	old := s.current.Load()
	changes, err := old.changesTo(next)
	if err != nil {
		return nil, err
	}
	// Whoever has replaced a leaked key must not be left to believe that it is gone.
	if key, err := rootKey(next.Access.RootKeyFile); err != nil {
		return nil, err
	} else if sha256.Sum256([]byte(key)) != s.rootKeySum {
		return nil, errors.New("the new key in access.root_key_file needs a restart; the old one is still valid")
	}
	// The node reads postgres.url_file by itself, but whoever has changed it wants to hear of a mistake.
	if _, err := next.database(); err != nil {
		return nil, err
	}
	if _, err := next.Alerts.secrets(); err != nil {
		return nil, err
	}
	// This is the last step that can be refused, so it comes before the others.
	if next.Log.Level != old.Log.Level {
		h, ok := s.logger.Handler().(leveledHandler)
		if !ok {
			return nil, errors.New("log.level is controlled by the program that embeds this node")
		}
		level, _ := next.Log.level() // validated above
		// Above the level audit, the log loses the audit events, beginning with this reload's.
		s.logger.Warn("changing the log level", "from", old.Log.Level, "to", next.Log.Level)
		h.level.Set(level)
	}
	s.frontend.SetLimits(next.Limits)
	s.core.Reconfigure(next.nodeSettings())
	if member, ok := s.core.(*node.Member); ok {
		member.Members.SetSeeds(next.Cluster.Seeds)
	}
	s.current.Store(&next)
	s.alerts.Configure(next.Alerts.settings())
	return changes, nil
}

// leveledHandler is the handler of NewLogger, whose level Reload can change.
type leveledHandler struct {
	slog.Handler
	level *slog.LevelVar
}

// operators adds the calls that concern this node alone to those of the cluster.
type operators struct {
	v1.ClusterServiceServer
	server *Server
}

// registerOperators makes r serve the operators' calls that the core has.
func (s *Server) registerOperators(r grpc.ServiceRegistrar) {
	if cluster := s.core.Cluster(); cluster != nil {
		v1.RegisterClusterServiceServer(r, operators{cluster, s})
	}
	if upgrades := s.core.Upgrades(); upgrades != nil {
		v1.RegisterUpgradeServiceServer(r, upgrades)
	}
	if backups := s.core.Backups(); backups != nil {
		v1.RegisterBackupServiceServer(r, backups)
	}
}

func (o operators) ReloadConfig(context.Context, *v1.ReloadConfigRequest) (*v1.ReloadConfigResponse, error) {
	changes, err := o.server.reloadAndLog()
	return changesProto(changes), reloadError(err)
}

func changesProto(changes []Change) *v1.ReloadConfigResponse {
	resp := &v1.ReloadConfigResponse{}
	for _, c := range changes {
		resp.Changes = append(resp.Changes, &v1.SettingChange{Setting: c.Setting, From: c.From, To: c.To})
	}
	return resp
}

func reloadError(err error) error {
	if err == nil {
		return nil
	}
	return reason.New(codes.FailedPrecondition, shard.InvalidConfig.String(), nil, "%v", err)
}
