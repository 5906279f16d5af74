package store

import (
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/spaces/storehook"
)

func init() {
	storehook.Functions = func(r *storage.Registry) any { return &Functions{registry: r} }
	storehook.Tx = func(tx any) *storage.Tx { return tx.(Tx).tx.Tx }
	storehook.Require = func(tx any) func(string) error { return tx.(Tx).tx.Require }
	storehook.View = func(v any) *storage.View { return v.(View).view.View }
	storehook.Registry = func(f any) *storage.Registry { return f.(*Functions).registry }
	storehook.Counted = func(key any, count uint32) any {
		k := key.(ShardingKey)
		if !k.numbered {
			return nil
		}
		k.count = count
		return k
	}
	storehook.Identity = func(digest []byte) any { return identity(digest) }
	storehook.Key = func(hash uint32) any { return ShardingKey{hash: hash, made: true} }
}

// identity is the option that storehook.Identity returns.
type identity []byte

func (i identity) apply(c *call) error {
	c.identity = i
	return nil
}
