package cli

import (
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// NoStore reports whether a node has found no part of a store, as before a bootstrap. Its feature level then means nothing.
func NoStore(s *v1.DescribeStoreResponse) bool {
	return s != nil && s.GetUnknown() == s.GetBucketCount() && !slices.ContainsFunc(s.GetReplicaSets(), (*v1.ReplicaSetStatus).GetBootstrapped)
}
