package store

import (
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/spaces/storehook"
)

func init() {
	storehook.Functions = func(r *storage.Registry) any { return &Functions{registry: r} }
	storehook.Tx = func(tx any) *storage.Tx { return tx.(Tx).tx.Tx }
	storehook.View = func(v any) *storage.View { return v.(View).view.View }
	storehook.Identity = func(digest []byte) any { return identity(digest) }
	storehook.Key = func(hash uint32) any { return ShardingKey{hash: hash, made: true} }
}

// identity is the option that storehook.Identity returns.
type identity []byte

func (i identity) apply(c *call) error {
	c.identity = i
	return nil
}
