package router

import (
	"fmt"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// namedFunctions is how many functions a message names at most.
const namedFunctions = 5

// MissingFunctions lists the wanted functions that a member lacks, for a message. It returns "" if
// there are none. has must be sorted.
func MissingFunctions(has, wanted []string) string {
	missing := slices.DeleteFunc(slices.Clone(wanted), func(fn string) bool {
		_, ok := slices.BinarySearch(has, fn)
		return ok
	})
	slices.Sort(missing)
	if missing = slices.Compact(missing); len(missing) > namedFunctions {
		return fmt.Sprintf("%s and %d more", strings.Join(missing[:namedFunctions], ", "), len(missing)-namedFunctions)
	}
	return strings.Join(missing, ", ")
}

// functions adds an alert for each member that lacks functions of another. It compares across
// replica sets, because buckets move between them.
func (i *inspector) functions() {
	var all []string
	for _, set := range i.info.ReplicaSets {
		for _, m := range set.Members {
			all = append(all, m.Functions...)
		}
	}
	slices.Sort(all)
	all = slices.Compact(all)
	for _, set := range i.info.ReplicaSets {
		for _, m := range set.Members {
			// A member that did not answer has listed no functions, which does not mean that it lacks them.
			if missing := MissingFunctions(m.Functions, all); m.Err == nil && missing != "" {
				i.alert(Yellow, shard.FunctionNotFound, set.Name, "node %s lacks functions that other nodes have (%s), so calls to them can fail; run the same program on all storage nodes", m.ID, missing)
			}
		}
	}
}
