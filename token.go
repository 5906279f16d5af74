package switchyard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
)

// tokenRetry is the shortest time between two calls of a TokenSource.
const tokenRetry = time.Second

// TokenSource returns a bearer token, such as a JWT from an OpenID Connect issuer, and the time at
// which it expires. The zero time stands for never.
type TokenSource func(context.Context) (token string, expires time.Time, err error)

// WithTokenSource sends a token with every call, in place of an API key. The client keeps a token
// for half of its remaining lifetime, and then asks source again, one call at a time. If that
// fails, it uses the old token until it expires, by its own clock or by the server's; after that,
// calls are retried as if the server were unavailable.
func WithTokenSource(source TokenSource) DialOption {
	cache := newTokenCache(source)
	return func(o *dialOptions) {
		o.apiKey, o.apiKeyErr, o.renewal = checkedSource(cache.get), nil, cache.awaitRenewal
	}
}

// renewal makes a call with a credential that can be renewed, and makes its error transient if that would help.
type renewal func(call func() error) error

func (r renewal) intercept(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	return r(func() error { return invoke(ctx, method, req, reply, conn, opts...) })
}

// awaitRenewal is the renewal of a source about whose keys only the server knows anything.
func awaitRenewal(call func() error) error {
	err := call()
	if tokenLapsed(err) {
		return waitingForToken(err)
	}
	return err
}

func tokenLapsed(err error) bool {
	return reason.Of(err) == reason.Unauthenticated && reason.From(err).Meta()[reason.LapsedKey] == reason.LapsedToken
}

func waitingForToken(refusal error) error {
	return reason.New(codes.Unavailable, reason.NotReady, nil, "waiting for a new token: %s", reason.From(refusal).Message())
}

type tokenCache struct {
	source   TokenSource
	renewing chan struct{} // full while source runs
	current  atomic.Pointer[cachedToken]
}

type cachedToken struct {
	text           string
	renew, expires time.Time
	asked          time.Time // when the source last answered
	aged           time.Time // when half of the lifetime that it came with is over
	err            error     // why the last renewal failed
}

func newTokenCache(source TokenSource) *tokenCache {
	c := &tokenCache{source: source, renewing: make(chan struct{}, 1)}
	c.current.Store(&cachedToken{})
	return c
}

func (c *tokenCache) get(ctx context.Context) (string, error) {
	t, now := c.current.Load(), time.Now()
	if now.Before(t.expires) && (now.Before(t.renew) || len(c.renewing) > 0) {
		return t.text, nil
	}
	select {
	case c.renewing <- struct{}{}:
		defer func() { <-c.renewing }()
	case <-ctx.Done():
		return "", status.FromContextError(ctx.Err()).Err()
	}
	if t = c.current.Load(); !time.Now().Before(t.renew) {
		t = c.renewed(ctx, t)
		c.current.Store(t)
	}
	if !time.Now().Before(t.expires) {
		return "", reason.New(codes.Unavailable, reason.NotReady, nil, "cannot get a token: %v", cmp.Or(t.err, errors.New("the source's token has expired")))
	}
	return t.text, nil
}

func (c *tokenCache) renewed(ctx context.Context, old *cachedToken) *cachedToken {
	text, expires, err := c.source(ctx)
	now := time.Now()
	if err != nil {
		return &cachedToken{text: old.text, expires: old.expires, renew: now.Add(tokenRetry), asked: now, aged: old.aged, err: err}
	}
	if expires.IsZero() {
		expires = now.AddDate(100, 0, 0)
	}
	half := expires.Sub(now) / 2
	t := &cachedToken{text: text, expires: expires, renew: now.Add(max(half, tokenRetry)), asked: now, aged: now.Add(half)}
	if text == old.text { // The source has a cache of its own.
		t.aged = old.aged
	}
	return t
}

// awaitRenewal is the renewal of the cache. Servers of release 1c08e9f6 do not say that a token has expired, so any refusal of
// an aged one is taken for that.
func (c *tokenCache) awaitRenewal(call func() error) error {
	before := c.current.Load()
	err := call()
	if reason.Of(err) != reason.Unauthenticated {
		return err
	}
	// The call had one of the two tokens.
	t, now := c.current.Load(), time.Now()
	aged := func(t *cachedToken) bool { return t.text != "" && !now.Before(t.aged) }
	if !tokenLapsed(err) && !aged(before) && !aged(t) {
		return err
	}
	// The server's clock decides, whatever the source has said.
	due := *t
	due.renew = t.asked.Add(tokenRetry)
	if t.text == before.text {
		c.current.CompareAndSwap(t, &due)
	}
	return waitingForToken(err)
}

// cleanKey trims a key or token, which often comes from a file, and checks that it fits into a header.
func cleanKey(key string) (string, error) {
	key = strings.TrimSpace(key)
	for i, r := range key {
		if r <= ' ' || r > '~' {
			return "", fmt.Errorf("the API key or token has the invalid character %+q at position %d", r, i+1)
		}
	}
	return key, nil
}

// checkedSource cleans the keys of source and makes its errors transient. Whatever their code,
// they are not the server's verdict on a call.
func checkedSource(source apiKey) apiKey {
	if source == nil {
		return nil
	}
	return func(ctx context.Context) (string, error) {
		key, err := source(ctx)
		if err == nil {
			key, err = cleanKey(key)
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
