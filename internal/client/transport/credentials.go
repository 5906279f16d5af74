package transport

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
)

// APIKey sends a key as both transports want it. It implements credentials.PerRPCCredentials.
type APIKey func(context.Context) (string, error)

// Authorization returns the value of the header of that name.
func (k APIKey) Authorization(ctx context.Context) (string, error) {
	key, err := k(ctx)
	return "Bearer " + key, err
}

func (k APIKey) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	value, err := k.Authorization(ctx)
	return map[string]string{"authorization": value}, err
}

// RequireTransportSecurity implements credentials.PerRPCCredentials. A server on the same machine
// or in a private network may have no certificates.
func (k APIKey) RequireTransportSecurity() bool { return false }

// CleanKey trims a key or token, which often comes from a file, and checks that it fits into a header.
func CleanKey(key string) (string, error) {
	key = strings.TrimSpace(key)
	for i, r := range key {
		if r <= ' ' || r > '~' {
			return "", fmt.Errorf("the API key or token has the invalid character %+q at position %d", r, i+1)
		}
	}
	return key, nil
}

// CheckedSource cleans the keys of source and makes its errors transient. Whatever their code,
// they are not the server's verdict on a call.
func CheckedSource(source APIKey) APIKey {
	if source == nil {
		return nil
	}
	return func(ctx context.Context) (string, error) {
		key, err := source(ctx)
		if err == nil {
			key, err = CleanKey(key)
		}
		switch {
		case err == nil, reason.Of(err) == reason.NotReady:
			return key, err
		case ctx.Err() != nil:
			return "", status.FromContextError(ctx.Err()).Err()
		}
		return "", reason.New(codes.Unavailable, reason.NotReady, nil, "cannot get an API key: %v", err)
	}
}
