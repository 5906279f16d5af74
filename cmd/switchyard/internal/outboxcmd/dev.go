package outboxcmd

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/relay"
	"github.com/switchyard-dev/switchyard/outbox"
)

// ForDev prepares the outbox of a database, and returns a function that relays it to a development server.
func ForDev(ctx context.Context, a *cli.App, url string) (func(ctx context.Context, address string, log *slog.Logger), error) {
	db, err := open(url, relay.ForDevelopment)
	if err != nil {
		return nil, err
	}
	inUse, err := migrateUnlessInUse(ctx, a, db)
	if err != nil {
		db.Close()
		return nil, fmt.Errorf("cannot create the outbox: %w", err)
	}
	return func(ctx context.Context, address string, log *slog.Logger) {
		a.Address = address
		r := &relay.Relay{DB: db, KeepMarks: relay.DefaultKeepMarks, OnlyIfAsked: inUse, StopsWithServer: true, Log: log}
		if err := run(ctx, a, r); err != nil {
			log.Error("cannot relay the outbox", "error", err)
		}
	}, nil
}

// migrateUnlessInUse leaves the outbox of another server as it is, since a newer schema would stop that server's relays.
func migrateUnlessInUse(ctx context.Context, a *cli.App, db *relay.DB) (inUse bool, err error) {
	version, err := db.Version(ctx)
	if err != nil {
		return false, db.Exec(ctx, outbox.Migration())
	}
	if inUse, err = db.InUse(ctx, version); inUse || err != nil {
		return inUse, err
	}
	// A role that may only relay can do so with the old schema.
	if err := db.Exec(ctx, outbox.Migration()); err != nil {
		fmt.Fprintf(a.Stderr, "warning: cannot upgrade the outbox: %v\n", err)
	}
	return false, nil
}
