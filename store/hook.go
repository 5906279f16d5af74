package store

import (
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/storehook"
)

func init() {
	storehook.Functions = func(r *storage.Registry) any { return &Functions{registry: r} }
	storehook.Tx = func(tx any) *storage.Tx { return tx.(Tx).tx }
	storehook.View = func(v any) *storage.View { return v.(View).view }
	storehook.Key = func(hash uint32) any { return ShardingKey{hash: hash, made: true} }
}
