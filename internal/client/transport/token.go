package transport

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
)

// TokenRetry is the shortest time between two calls of the source of a TokenCache.
const TokenRetry = time.Second

// Renewal makes a call with a credential that can be renewed, and makes its error transient if that would help.
type Renewal func(call func() error) error

// Intercept is the renewal as a gRPC interceptor.
func (r Renewal) Intercept(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	return r(func() error { return invoke(ctx, method, req, reply, conn, opts...) })
}

// AwaitRenewal is the renewal of a source about whose keys only the server knows anything.
func AwaitRenewal(call func() error) error {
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

// TokenCache keeps a token for half of its lifetime, and for the rest of it while its source fails.
type TokenCache struct {
	source   func(context.Context) (token string, expires time.Time, err error)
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

// NewTokenCache returns a cache that asks source when a token is first needed.
func NewTokenCache(source func(context.Context) (token string, expires time.Time, err error)) *TokenCache {
	c := &TokenCache{source: source, renewing: make(chan struct{}, 1)}
	c.current.Store(&cachedToken{})
	return c
}

// Get returns a token that has not expired. It is an APIKey.
func (c *TokenCache) Get(ctx context.Context) (string, error) {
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

func (c *TokenCache) renewed(ctx context.Context, old *cachedToken) *cachedToken {
	text, expires, err := c.source(ctx)
	now := time.Now()
	if err != nil {
		return &cachedToken{text: old.text, expires: old.expires, renew: now.Add(TokenRetry), asked: now, aged: old.aged, err: err}
	}
	if expires.IsZero() {
		expires = now.AddDate(100, 0, 0)
	}
	half := expires.Sub(now) / 2
	t := &cachedToken{text: text, expires: expires, renew: now.Add(max(half, TokenRetry)), asked: now, aged: now.Add(half)}
	if text == old.text { // The source has a cache of its own.
		t.aged = old.aged
	}
	return t
}

// AwaitRenewal is the renewal of the cache. Servers of release 1c08e9f6 do not say that a token has expired, so any refusal of
// an aged one is taken for that.
func (c *TokenCache) AwaitRenewal(call func() error) error {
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
	due.renew = t.asked.Add(TokenRetry)
	if t.text == before.text {
		c.current.CompareAndSwap(t, &due)
	}
	return waitingForToken(err)
}
