package server

import (
	"context"
	"errors"
	"log/slog"

	"github.com/switchyard-dev/switchyard/internal/node/serverhook"
)

func init() {
	serverhook.New = func(ctx context.Context, c any, logger *slog.Logger, o serverhook.Options) (any, error) {
		config := c.(Config)
		// Other nodes would not follow the clock, and after a restart the stored tasks would be from the future.
		if o.Clock != nil && (!config.Memory || config.Cluster.ID != "") {
			return nil, errors.New("server: a test clock needs a single node with its data in memory")
		}
		return create(ctx, config, logger, o, nil)
	}
}
