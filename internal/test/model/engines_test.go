package model

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// An opener opens an empty engine.
type opener = func(context.Context, engine.Machine) (engine.Engine, error)

func inMemory(ctx context.Context, m engine.Machine) (engine.Engine, error) {
	return raftengine.Open(ctx, raftengine.Options{Memory: true, Machine: m, BucketCount: buckets, Logger: slog.New(slog.DiscardHandler)})
}

// onPostgres starts a server, which must happen outside a bubble. Virtual time stands still while an engine waits for it.
func onPostgres(t *testing.T) opener {
	tier.Declare(t, tier.CI)
	url := pgtest.New(t, "fsync=off").URL()
	return func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
		return pgengine.Open(ctx, pgengine.Options{
			Database: pgdb.Config{URL: url, Schema: pgtest.Schema(t), AllowUnsafe: true}, Machine: m, ReplicaSet: "main", BucketCount: buckets,
			// So small that rows go to the database and come back from it.
			CheckpointBytes: 16 << 10, MemTableBytes: 256 << 10, CacheBytes: 1,
			Silence: time.Minute,
		})
	}
}
