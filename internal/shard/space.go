package shard

import "github.com/switchyard-dev/switchyard/internal/shard/keyspace"

// Space is a set of rows within a bucket.
type Space = keyspace.Space
