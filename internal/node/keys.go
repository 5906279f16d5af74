package node

import (
	"context"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/access/keys"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

// AccessFile has the API keys that the node knew last, in the data directory.
const AccessFile = "access-keys"

// followedKeys are the API keys, which a goroutine reads again and again.
type followedKeys struct {
	*keys.Service
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// openKeys makes the service of the API keys.
func openKeys(c Options, r *router.Router, level *feature.Gate, logger *slog.Logger) (*followedKeys, error) {
	o := keys.Options{Router: r, Root: c.RootKey, Level: level, Clock: c.Clock, Logger: logger}
	// Package keys knows only the machine's disk. Without the file, it waits for the store.
	if c.hasDirectory() && c.Disk.Files == nil {
		o.File = filepath.Join(c.Engine.Dir, AccessFile)
	}
	s, err := keys.New(o)
	if err != nil {
		return nil, err
	}
	return &followedKeys{Service: s, cancel: func() {}}, nil
}

// follow reads the keys until stop is called.
func (f *followedKeys) follow() {
	ctx, cancel := context.WithCancel(context.Background())
	f.cancel = cancel
	f.running.Go(func() { f.Follow(ctx) })
}

func (f *followedKeys) stop() {
	f.cancel()
	f.running.Wait()
	// A store that is out of reach must not delay the stop for the sake of the last uses.
	ctx, cancel := context.WithTimeout(context.Background(), 250*time.Millisecond)
	defer cancel()
	_ = f.StoreUses(ctx)
}
