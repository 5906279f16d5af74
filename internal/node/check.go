package node

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/cluster/legacy"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

// CheckCertificate returns why a node with these roles could not start with a certificate, or be reached at host. An
// empty host is not checked.
func CheckCertificate(files certs.Files, roles membership.Role, host string) (errs []error) {
	logger := slog.New(slog.DiscardHandler)
	if _, err := newTransport(files, strings.Split(roles.String(), ","), nil, logger); err != nil && roles != 0 {
		errs = append(errs, err)
	}
	if t, err := newTransport(files, nil, nil, logger); err == nil && host != "" {
		if err := t.checkHost(host); err != nil {
			errs = append(errs, fmt.Errorf("cluster.tls: %w", err))
		}
	}
	return errs
}

// CheckDirectory returns why a node could not start with a data directory, as far as its meta.json tells. It only reads,
// so the node may be running. clusterID is empty for a single node.
func CheckDirectory(dir, clusterID, name string, buckets uint32) (errs []error) {
	d, ok, err := raftengine.Describe(raftengine.Disk{}, dir)
	if err != nil {
		return []error{err}
	}
	// The first release had another meta.json, which the start migrates.
	_, old := legacy.Describe(raftengine.Disk{}, dir)
	if err := raftengine.CheckStart(dir, clusterID == "" && !old); err != nil {
		errs = append(errs, err)
	}
	if !ok || old {
		return errs
	}
	refuse := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("%s %s", dir, fmt.Sprintf(format, args...)))
	}
	switch owner, foreign := raftrpc.NameOf(d.MemberID), d.ClusterID != "" && d.ClusterID != clusterID; {
	case clusterID == "" && !d.Single():
		refuse("belongs to node %s of a cluster; start it with its cluster configuration", owner)
	case clusterID == "":
	case foreign && d.Single():
		refuse("has the data of a single server, which cannot join cluster %s; build a cluster around it with: switchyard cluster init --from %s", clusterID, dir)
	case foreign:
		refuse("belongs to cluster %s, not to %s", d.ClusterID, clusterID)
	case !d.Single() && owner != name:
		refuse("belongs to node %s, not to %s", owner, name)
	}
	if buckets != d.BucketCount && !engine.Doubled(buckets, d.BucketCount) {
		refuse("was created with bucket_count %d and cannot be used with %d", d.BucketCount, buckets)
	}
	return errs
}
