package admin

import (
	"context"
	"maps"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

// checkFunctions refuses nodes that lack any of the wanted functions. has holds those of each node.
func checkFunctions(set string, has map[string][]string, wanted []string) error {
	for _, node := range slices.Sorted(maps.Keys(has)) {
		if missing := router.MissingFunctions(has[node], wanted); missing != "" {
			return misconfigured(set, "node %s lacks functions that other nodes have (%s); start it with the same program as those, then repeat this command", node, missing)
		}
	}
	return nil
}

// checkSameFunctions refuses to create a store of nodes whose functions differ.
func checkSameFunctions(found map[string]Found) error {
	has := map[string][]string{}
	for _, f := range found {
		maps.Copy(has, f.Functions)
	}
	return checkFunctions("", has, slices.Concat(slices.Collect(maps.Values(has))...))
}

// checkNewSet refuses a new replica set whose nodes lack functions that the master of another has.
func (s *Service) checkNewSet(ctx context.Context, name string, f Found, others []string) error {
	var wanted []string
	for _, set := range others {
		info, err := s.masterInfo(ctx, set)
		if err != nil {
			return err
		}
		wanted = append(wanted, info.GetFunctions()...)
	}
	return checkFunctions(name, f.Functions, wanted)
}
