package admin

import (
	"context"
	"maps"
	"slices"
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
	"github.com/switchyard-dev/switchyard/internal/shard/membership/reach"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

// nodeAlerts returns the troubles that the store's members cannot see: calls that fail between other nodes than this
// one, and nodes that are not ready.
func (s *Service) nodeAlerts(ctx context.Context) (all []*v1.StoreAlert) {
	add := func(code, node, text string) {
		all = append(all, &v1.StoreAlert{Level: router.Yellow.String(), Code: code, Member: node, Text: "node " + node + text})
	}
	if s.members != nil {
		nodes := s.members.View().Links()
		for _, n := range nodes {
			if callers, _ := reach.BrokenLinks(nodes, n.Name); len(callers) > 0 {
				add(doctor.CodeBrokenLink, n.Name, " cannot be called by "+strings.Join(callers, ", ")+"; check the network, cluster.advertise and cluster.tls")
			}
		}
	}
	if s.notReady != nil {
		reasons := s.notReady(ctx)
		for _, name := range slices.Sorted(maps.Keys(reasons)) {
			add(doctor.CodeNodeNotReady, name, " is not ready: "+reasons[name])
		}
	}
	return all
}
