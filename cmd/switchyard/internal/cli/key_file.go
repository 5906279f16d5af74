package cli

import (
	"context"
	"log/slog"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/client/transport"
)

const keyFileFlag = "api-key-file"

// HasKey reports whether calls carry an API key or token.
func (a *App) HasKey() bool { return a.APIKey != "" || a.keyFile != "" }

// preferKeyFile lets the flag override SWITCHYARD_API_KEY, which in turn overrides SWITCHYARD_API_KEY_FILE.
func (a *App) preferKeyFile() {
	if a.globals.Changed(keyFileFlag) && a.keyFile != "" {
		a.APIKey = ""
	} else if a.APIKey != "" {
		a.keyFile = ""
	}
}

// keyOptions give a client the key. It follows the key's file, since a worker may outlive its key.
func (a *App) keyOptions() []switchyard.DialOption {
	switch {
	case a.APIKey != "":
		return []switchyard.DialOption{switchyard.WithAPIKey(a.APIKey)}
	case a.keyFile != "":
		logger := slog.New(keyFileWarnings{slog.NewTextHandler(a.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})})
		return []switchyard.DialOption{switchyard.WithAPIKeyFile(a.keyFile), switchyard.WithLogger(logger)}
	}
	return nil
}

// currentKey returns the key for a single request, or "".
func (a *App) currentKey() (string, error) {
	if a.keyFile == "" {
		return a.APIKey, nil
	}
	return transport.ReadKey(a.keyFile)
}

// keyFileWarnings passes on what a client logs about its key file. Commands report all else in their own words.
type keyFileWarnings struct{ slog.Handler }

func (h keyFileWarnings) WithAttrs([]slog.Attr) slog.Handler { return h }

func (h keyFileWarnings) WithGroup(string) slog.Handler { return h }

func (h keyFileWarnings) Handle(ctx context.Context, r slog.Record) error {
	for attr := range r.Attrs {
		if attr.Key == transport.KeyFileAttr {
			return h.Handler.Handle(ctx, r)
		}
	}
	return nil
}
