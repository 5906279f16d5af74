package tokens

import (
	"context"
	"crypto"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
)

const (
	fetchEvery     = 5 * time.Minute
	fetchPause     = time.Second
	fetchTime      = 5 * time.Second
	maxKeySetBytes = 1 << 20
	maxTokenBytes  = 16 << 10
	maxCached      = 10_000
	// clockSkew is how far the issuer's clock may be ahead.
	clockSkew = 30 * time.Second
	// maxWaiting limits the calls that wait for a fetch, because anybody can make them.
	maxWaiting = 64
)

// algorithms are those with public keys. Others would let whoever can verify a token make one.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

var errNoKeys = reason.New(codes.Unavailable, reason.NotReady, nil, "cannot fetch the token issuer's signing keys; see the node's log")

// Options of New. All are required.
type Options struct {
	// Issuer is the URL of the issuer. Tokens must be made for one of Audiences.
	Issuer    string
	Audiences []string
	// Rules give rights to claims.
	Rules  access.Rules
	Client *http.Client
	// Clock says when tokens expire; nil for the machine's.
	Clock  *clustertime.Clock
	Logger *slog.Logger
}

// Verifier verifies tokens while Follow runs. It is safe for concurrent use.
type Verifier struct {
	opts    Options
	wanted  chan struct{} // asks for a fetch
	current atomic.Pointer[keySet]
	waiting atomic.Int32
}

// keySet is the outcome of a fetch, and the tokens that were verified since.
type keySet struct {
	byID     map[string][]crypto.PublicKey
	fresh    bool // The fetch succeeded.
	replaced chan struct{}

	mu       sync.RWMutex
	verified map[[sha256.Size]byte]*access.Identity
}

func newKeySet(byID map[string][]crypto.PublicKey, fresh bool) *keySet {
	return &keySet{byID: byID, fresh: fresh, replaced: make(chan struct{}), verified: map[[sha256.Size]byte]*access.Identity{}}
}

func (s *keySet) named(id string) oidc.KeySet { return &oidc.StaticKeySet{PublicKeys: s.byID[id]} }

// New returns a verifier. It does not contact the issuer.
func New(o Options) *Verifier {
	v := &Verifier{opts: o, wanted: make(chan struct{}, 1)}
	v.current.Store(newKeySet(nil, false))
	return v
}

// Identify returns the owner of a token.
func (v *Verifier) Identify(ctx context.Context, token string) (*access.Identity, error) {
	return v.identify(ctx, token, true)
}

// IdentifyNow is like Identify, but fails instead of waiting for the issuer's keys.
func (v *Verifier) IdentifyNow(ctx context.Context, token string) (*access.Identity, error) {
	return v.identify(ctx, token, false)
}

func (v *Verifier) identify(ctx context.Context, token string, wait bool) (*access.Identity, error) {
	if len(token) > maxTokenBytes {
		return nil, invalid("it is too long")
	}
	set, sum := v.current.Load(), sha256.Sum256([]byte(token))
	set.mu.RLock()
	id := set.verified[sum]
	set.mu.RUnlock()
	if id != nil && v.opts.Clock.Now().Before(id.Expires) {
		return id, nil
	}
	id, err := v.verify(ctx, set, token, wait)
	if err != nil {
		return nil, err
	}
	set.mu.Lock()
	defer set.mu.Unlock()
	if len(set.verified) >= maxCached {
		clear(set.verified)
	}
	set.verified[sum] = id
	return id, nil
}

func (v *Verifier) verify(ctx context.Context, set *keySet, token string, wait bool) (*access.Identity, error) {
	signed, err := jose.ParseSignedCompact(token, algorithms)
	if err != nil {
		return nil, invalid("it is neither an API key nor a JWT that is signed with a private key")
	}
	header := signed.Signatures[0].Header
	// An issuer may reuse the ID of a key, so a wrong signature can also mean that there is a new one.
	if _, err := set.named(header.KeyID).VerifySignature(ctx, token); err != nil {
		if !wait {
			return nil, errNoKeys
		}
		if set = v.next(ctx, set); set == nil || !set.fresh {
			return nil, errNoKeys
		}
	}
	verified, err := oidc.NewVerifier(v.opts.Issuer, set.named(header.KeyID),
		&oidc.Config{SkipClientIDCheck: true, SupportedSigningAlgs: []string{header.Algorithm}, Now: v.opts.Clock.Now}).Verify(ctx, token)
	if expired, ok := errors.AsType[*oidc.TokenExpiredError](err); ok && !expired.Expiry.IsZero() {
		return nil, reason.New(codes.Unauthenticated, reason.Unauthenticated, map[string]string{reason.LapsedKey: reason.LapsedToken},
			"the token expired at %s", expired.Expiry.UTC().Format(time.RFC3339))
	}
	var claims map[string]any
	if err == nil {
		err = verified.Claims(&claims)
	}
	if err != nil {
		return nil, invalid(err.Error())
	}
	if !slices.ContainsFunc(verified.Audience, func(a string) bool { return slices.Contains(v.opts.Audiences, a) }) {
		return nil, invalid(fmt.Sprintf("its audience must be one of %q, not %q", v.opts.Audiences, verified.Audience))
	}
	// The audit log and the shares of connections and memory go by the subject.
	if verified.Subject == "" {
		return nil, invalid("it has no sub (subject) claim")
	}
	// The library allows five minutes. Like it, this takes a number in quotes too.
	if nbf, err := strconv.ParseFloat(fmt.Sprint(claims["nbf"]), 64); err == nil && nbf > float64(v.opts.Clock.Now().Add(clockSkew).Unix()) {
		return nil, invalid("its nbf (not before) time is in the future")
	}
	return &access.Identity{Name: verified.Subject, Credential: access.Token, Expires: verified.Expiry, Grants: v.opts.Rules.ForClaims(claims)}, nil
}

func invalid(why string) error {
	return reason.New(codes.Unauthenticated, reason.Unauthenticated, nil, "the token is not valid: %.200s", why)
}

// next asks for a fetch and returns the keys that replace set, or nil if that takes too long or too many calls wait.
func (v *Verifier) next(ctx context.Context, set *keySet) *keySet {
	defer v.waiting.Add(-1)
	if v.waiting.Add(1) > maxWaiting {
		return nil
	}
	select {
	case v.wanted <- struct{}{}:
	default:
	}
	select {
	case <-set.replaced:
		return v.current.Load()
	case <-ctx.Done():
	case <-time.After(fetchPause + fetchTime):
	}
	return nil
}

// Follow fetches the issuer's keys until ctx ends.
func (v *Verifier) Follow(ctx context.Context) {
	defer v.opts.Client.CloseIdleConnections()
	wait := func(d time.Duration, early <-chan struct{}) {
		select {
		case <-time.After(d):
		case <-early:
		case <-ctx.Done():
		}
	}
	for first := true; ctx.Err() == nil; first = false {
		old := v.current.Load()
		byID, err := v.fetch(ctx)
		if err != nil {
			byID = old.byID
			if (first || old.fresh) && ctx.Err() == nil {
				v.opts.Logger.Warn("cannot fetch the OIDC issuer's signing keys; using the cached ones", "issuer", v.opts.Issuer, "err", err)
			}
		}
		v.current.Store(newKeySet(byID, err == nil))
		close(old.replaced)
		wait(fetchPause, nil)
		wait(fetchEvery-fetchPause, v.wanted)
	}
}

// fetch returns the issuer's keys by their IDs. The empty ID has all, for tokens that name none.
func (v *Verifier) fetch(ctx context.Context) (map[string][]crypto.PublicKey, error) {
	ctx, cancel := context.WithTimeout(oidc.ClientContext(ctx, v.opts.Client), fetchTime)
	defer cancel()
	provider, err := oidc.NewProvider(ctx, v.opts.Issuer)
	if err != nil {
		return nil, err
	}
	var config oidc.ProviderConfig
	if err := provider.Claims(&config); err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, config.JWKSURL, nil)
	if err != nil {
		return nil, err
	}
	resp, err := v.opts.Client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", config.JWKSURL, resp.Status)
	}
	var set struct{ Keys []json.RawMessage }
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxKeySetBytes)).Decode(&set); err != nil {
		return nil, fmt.Errorf("%s: %w", config.JWKSURL, err)
	}
	byID := map[string][]crypto.PublicKey{}
	for _, raw := range set.Keys {
		// A key of an unknown type must not spoil the others.
		var key jose.JSONWebKey
		if json.Unmarshal(raw, &key) == nil && key.IsPublic() && key.Use != "enc" {
			for _, id := range slices.Compact([]string{"", key.KeyID}) {
				byID[id] = append(byID[id], key.Key)
			}
		}
	}
	return byID, nil
}
