package values

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/textfile"
)

const (
	// destroyed is what the keys of a tenant are replaced with.
	destroyed        = "destroyed"
	maxCachedTenants = 10_000
)

// Tenants gives each tenant keys of its own. Once they are destroyed, nobody can
// read the tenant's values, even in old backups.
type Tenants struct {
	// Keys returns the keys of a tenant, in the form of the shared ones. It reports
	// destroyed keys with the text "destroyed" or with switchyard.ErrKeyDestroyed, and
	// the tenant's tasks then die. They wait after any other error, or an empty text.
	Keys func(ctx context.Context, tenant string) (string, error)
	// Of returns the tenant of a task, in at most 255 bytes. The default is its fairness
	// key. A child without a tenant has that of its parent, and any other task uses the
	// shared keys. All values of a task have the tenant of its payload, if that has one.
	Of func(switchyard.ValueInfo) string
	// CacheTime is how long the answers of Keys are used. The default is a minute. A
	// negative time turns the cache off.
	CacheTime time.Duration
}

// KeyDirectory returns a Tenants.Keys that reads a file for each tenant. The file is
// named after the tenant, with %XX for a leading dot, and for each byte other than
// letters, digits and . _ - @.
func KeyDirectory(path string) func(ctx context.Context, tenant string) (string, error) {
	return func(_ context.Context, tenant string) (string, error) {
		text, err := textfile.Read(filepath.Join(path, keyFileName(tenant)))
		if errors.Is(err, fs.ErrNotExist) {
			return "", fmt.Errorf("%w; if they were destroyed, write %q to that file", err, destroyed)
		}
		return text, err
	}
}

func keyFileName(tenant string) string {
	var name strings.Builder
	for i, b := range []byte(tenant) {
		if (b == '@' || envelope.ValidName(string(b))) && (b != '.' || i > 0) {
			name.WriteByte(b)
		} else {
			fmt.Fprintf(&name, "%%%02X", b)
		}
	}
	return name.String()
}

// tenantKeys is Tenants with its cache. Its methods work on nil.
type tenantKeys struct {
	Tenants
	mu     sync.Mutex
	cached map[string]*cachedKeys
}

// cachedKeys is the last answer for a tenant.
type cachedKeys struct {
	// lock is a mutex that callers can stop waiting for. It lets them share one call of Keys.
	lock chan struct{}
	// keys is empty if they were destroyed.
	keys    []*key
	expires time.Time
}

func newTenantKeys(t Tenants) *tenantKeys {
	if t.Of == nil {
		t.Of = func(info switchyard.ValueInfo) string { return info.FairnessKey }
	}
	t.CacheTime = cmp.Or(t.CacheTime, time.Minute)
	return &tenantKeys{Tenants: t, cached: map[string]*cachedKeys{}}
}

// owner returns the tenant of a value, or "".
func (t *tenantKeys) owner(info switchyard.ValueInfo) (string, error) {
	tenant := info.Tenant
	if tenant == "" && t != nil {
		tenant = t.Of(info)
	}
	if tenant == "" && info.Parent != nil {
		return t.owner(*info.Parent)
	}
	if len(tenant) > envelope.MaxTenantBytes || !utf8.ValidString(tenant) {
		return "", fmt.Errorf("%w: its tenant must be UTF-8 of at most %d bytes", switchyard.ErrInvalidEnvelope, envelope.MaxTenantBytes)
	}
	return tenant, nil
}

// key returns a key of a tenant. An empty ID stands for the current key.
func (t *tenantKeys) key(ctx context.Context, tenant, id string) (*key, error) {
	if t == nil {
		return nil, fmt.Errorf("it needs a key of the tenant %q, but this client has no keys for tenants", tenant)
	}
	c := t.entry(tenant)
	select {
	case c.lock <- struct{}{}:
		defer func() { <-c.lock }()
	case <-ctx.Done():
		return nil, fmt.Errorf("waiting for the keys of the tenant %q: %w", tenant, ctx.Err())
	}
	// Another program may have seen a new key first.
	mayBeNew := len(c.keys) > 0 && findKey(c.keys, id) == nil
	if mayBeNew || !time.Now().Before(c.expires) {
		keys, err := t.fetch(ctx, tenant)
		if err != nil {
			return nil, fmt.Errorf("cannot get the keys of the tenant %q: %w", tenant, err)
		}
		c.keys = keys
		c.expires = time.Now().Add(t.CacheTime)
	}
	if len(c.keys) == 0 {
		return nil, fmt.Errorf("tenant %q: %w", tenant, switchyard.ErrKeyDestroyed)
	}
	if k := findKey(c.keys, id); k != nil {
		return k, nil
	}
	return nil, fmt.Errorf("it needs the key %q, which the tenant %q does not have", id, tenant)
}

func (t *tenantKeys) entry(tenant string) *cachedKeys {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c := t.cached[tenant]; c != nil {
		return c
	}
	if len(t.cached) == maxCachedTenants {
		for other := range t.cached {
			delete(t.cached, other)
			break
		}
	}
	c := &cachedKeys{lock: make(chan struct{}, 1)}
	t.cached[tenant] = c
	return c
}

// fetch returns no keys if they were destroyed.
func (t *tenantKeys) fetch(ctx context.Context, tenant string) ([]*key, error) {
	text, err := t.Keys(ctx, tenant)
	if errors.Is(err, switchyard.ErrKeyDestroyed) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if entries := entriesOf(strings.TrimPrefix(text, "\ufeff")); len(entries) == 1 && strings.TrimSpace(entries[0]) == destroyed {
		return nil, nil
	}
	return parseKeys(text)
}
