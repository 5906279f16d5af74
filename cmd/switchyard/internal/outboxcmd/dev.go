package outboxcmd

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/relay"
	"github.com/switchyard-dev/switchyard/outbox"
)

// ForDev creates the outbox of a database if it has none, and returns a function that relays it to a development server.
func ForDev(ctx context.Context, a *cli.App, url string) (func(ctx context.Context, address string, log *slog.Logger), error) {
	db, err := open(url, relay.ForDevelopment)
	if err != nil {
		return nil, err
	}
	// An existing outbox may feed another server, whose relays a newer schema would stop.
	if _, err = db.Version(ctx); err != nil {
		err = db.Exec(ctx, outbox.Migration())
	}
	if err != nil {
		db.Close()
		return nil, fmt.Errorf("cannot create the outbox: %w", err)
	}
	return func(ctx context.Context, address string, log *slog.Logger) {
		a.Address = address
		r := &relay.Relay{DB: db, KeepMarks: relay.DefaultKeepMarks, StopsWithServer: true, Log: log}
		if err := run(ctx, a, r); err != nil {
			log.Error("cannot relay the outbox", "error", err)
		}
	}, nil
}
