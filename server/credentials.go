package server

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/metadata"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/access/keys"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
	"github.com/switchyard-dev/switchyard/internal/gateway"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// credentialsEvery is how often the keys that expire are read, which is also how often nodes store their uses.
	credentialsEvery = 10 * time.Second
	// watchedCertificates limits those that are remembered, and listedCredentials the keys and certificates that are reported.
	watchedCertificates = 10_000
	listedCredentials   = 200
)

// credentialWatch knows the API keys that expire, and the client certificates that this node has seen. It is a
// prometheus.Collector, and safe for concurrent use.
type credentialWatch struct {
	clock   *clustertime.Clock
	refused atomic.Int64

	mu sync.RWMutex
	// keys are by the hash of the key, and certificates by their signature.
	keys         map[[sha256.Size]byte]*watchedCredential
	certificates map[string]*watchedCredential
	keysKnown    bool
}

type watchedCredential struct {
	doctor.Credential
	// called is set by a call, which reads no clock, and turned into a time at the next look.
	called atomic.Bool
}

func (c *watchedCredential) call() {
	if !c.called.Load() {
		c.called.Store(true)
	}
}

// look dates the calls since the last one.
func (c *watchedCredential) look(now time.Time) {
	switch {
	case !c.called.Swap(false):
	case now.Before(c.Expires):
		c.LastUsed = now
	case c.Kind == doctor.ClientCertificate:
		c.LastUsed = c.Expires // A connection may outlive its certificate without being refused.
	default:
		c.LastRefused = now
	}
}

func newCredentialWatch(clock *clustertime.Clock) *credentialWatch {
	return &credentialWatch{clock: clock, certificates: map[string]*watchedCredential{}}
}

// around returns identify, which also notes the certificates in use.
func (w *credentialWatch) around(identify func(context.Context) (*access.Identity, error)) func(context.Context) (*access.Identity, error) {
	return func(ctx context.Context) (*access.Identity, error) {
		if c := gateway.OriginOf(ctx).Certificate; c != nil {
			w.sawCertificate(c)
		}
		return identify(ctx)
	}
}

// sawRefusal recognises an expired key only as a whole, since anybody may know its ID.
func (w *credentialWatch) sawRefusal(ctx context.Context) {
	w.refused.Add(1)
	values := metadata.ValueFromIncomingContext(ctx, "authorization")
	if len(values) == 0 {
		return
	}
	_, key, _ := strings.Cut(values[0], " ")
	hash := sha256.Sum256([]byte(strings.TrimSpace(key)))
	w.mu.RLock()
	defer w.mu.RUnlock()
	if c := w.keys[hash]; c != nil {
		c.call()
	}
}

// sawHandshake also covers the clients that never reach the frontend, such as Prometheus. It refuses nobody.
func (w *credentialWatch) sawHandshake(s tls.ConnectionState) error {
	if len(s.VerifiedChains) == 0 {
		return nil
	}
	c := s.PeerCertificates[0]
	w.sawCertificate(c)
	limit := limitingCertificate(s.VerifiedChains)
	w.mu.Lock()
	defer w.mu.Unlock()
	if seen := w.certificates[string(c.Signature)]; seen != nil {
		seen.Created, seen.Expires = limit.NotBefore, limit.NotAfter
	}
	return nil
}

// limitingCertificate returns the certificate whose expiry locks a client out: the first to expire in the chain that lasts longest.
func limitingCertificate(chains [][]*x509.Certificate) *x509.Certificate {
	byExpiry := func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
	var limits []*x509.Certificate
	for _, chain := range chains {
		limits = append(limits, slices.MinFunc(chain, byExpiry))
	}
	return slices.MaxFunc(limits, byExpiry)
}

func (w *credentialWatch) sawCertificate(c *x509.Certificate) {
	w.mu.RLock()
	seen := w.certificates[string(c.Signature)]
	full := len(w.certificates) >= watchedCertificates
	w.mu.RUnlock()
	if seen != nil {
		seen.call()
	}
	if seen != nil || full {
		return
	}
	sum := sha256.Sum256(c.Raw)
	seen = &watchedCredential{Credential: doctor.Credential{
		Kind: doctor.ClientCertificate, ID: hex.EncodeToString(sum[:8]), Name: strings.ToValidUTF8(certs.Name(c), "?"), Created: c.NotBefore, Expires: c.NotAfter,
	}}
	seen.call()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.certificates[string(c.Signature)] = seen
}

// follow looks at the credentials until ctx ends. service may be nil.
func (w *credentialWatch) follow(ctx context.Context, service *keys.Service) {
	if service != nil {
		select {
		case <-service.FirstRead():
		case <-ctx.Done():
			return
		}
	}
	for {
		if service != nil {
			w.readKeys(ctx, service)
		}
		w.look(w.clock.Now())
		if !pace.Sleep(ctx, credentialsEvery) {
			return
		}
	}
}

// readKeys keeps what is known if the store does not answer.
func (w *credentialWatch) readKeys(ctx context.Context, service *keys.Service) {
	expiring := service.Expiring()
	var list *v1.ListKeysResponse
	if len(expiring) > 0 {
		var err error
		if list, err = service.ListKeys(ctx, &v1.ListKeysRequest{}); err != nil {
			return
		}
	}
	lastUsed := map[string]time.Time{}
	lasting := map[string]time.Time{} // by name: when the newest key without an end was created
	for _, k := range list.GetKeys() {
		if k.GetLastUseTime() != nil {
			lastUsed[k.GetId()] = k.GetLastUseTime().AsTime()
		}
		if created := k.GetCreateTime().AsTime(); k.GetExpireTime() == nil && created.After(lasting[k.GetName()]) {
			lasting[k.GetName()] = created
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	all := map[[sha256.Size]byte]*watchedCredential{}
	for _, e := range expiring {
		c := w.keys[e.Hash]
		if c == nil {
			c = &watchedCredential{Credential: doctor.Credential{Kind: doctor.APIKey, ID: e.ID, Name: e.Name, Created: e.Created, Expires: e.Expires}}
		}
		c.LastUsed = lastUsed[e.ID]
		c.Renewed = lasting[e.Name].After(e.Created)
		all[e.Hash] = c
	}
	w.keys = all
	w.keysKnown = true
}

// look dates the calls since the last one, and forgets the certificates that no longer matter.
func (w *credentialWatch) look(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.keys {
		c.look(now)
	}
	maps.DeleteFunc(w.certificates, func(_ string, c *watchedCredential) bool {
		c.look(now)
		spent := c.ShortLived() && now.After(c.Expires)
		return spent || now.Sub(c.Expires) > doctor.MissedFor || now.Sub(c.LastUsed) > doctor.MaxIdle
	})
}

// list returns the credentials that have a problem, and then those that expire next.
func (w *credentialWatch) list() (all []doctor.Credential, keysUnknown bool) {
	now := w.clock.Now()
	w.look(now)
	w.mu.RLock()
	for _, c := range w.keys {
		all = append(all, c.Credential)
	}
	for _, c := range w.certificates {
		all = append(all, c.Credential)
	}
	keysUnknown = !w.keysKnown
	w.mu.RUnlock()
	var troubled, valid []doctor.Credential
	for _, c := range doctor.MergeCredentials(all) {
		if c.Problem(now) != "" {
			troubled = append(troubled, c)
		} else if now.Before(c.Expires) {
			valid = append(valid, c)
		}
	}
	all = slices.Concat(troubled, valid)
	return all[:min(len(all), listedCredentials)], keysUnknown
}

var (
	credentialLabels     = []string{"kind", "name", "id"}
	credentialExpiryDesc = prometheus.NewDesc("switchyard_credential_expiry_timestamp_seconds",
		"When an API key or a client certificate that the node has seen expires.", credentialLabels, nil)
	credentialExpiringDesc = prometheus.NewDesc("switchyard_credential_expiring",
		"1 for a credential that expires soon, and is neither replaced nor short-lived.", credentialLabels, nil)
	credentialExpiredDesc = prometheus.NewDesc("switchyard_credential_expired",
		"1 for a credential that has expired while it was in use.", credentialLabels, nil)
	refusalsDesc = prometheus.NewDesc("switchyard_credential_refusals_total", "Calls of clients that were refused for lack of a valid credential.", nil, nil)
)

func (w *credentialWatch) Describe(ch chan<- *prometheus.Desc) {
	ch <- credentialExpiryDesc
	ch <- credentialExpiringDesc
	ch <- credentialExpiredDesc
	ch <- refusalsDesc
}

func (w *credentialWatch) Collect(ch chan<- prometheus.Metric) {
	ch <- prometheus.MustNewConstMetric(refusalsDesc, prometheus.CounterValue, float64(w.refused.Load()))
	all, _ := w.list()
	now := w.clock.Now()
	for _, c := range all {
		gauge := func(d *prometheus.Desc, v float64) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, c.Kind, c.Name, c.ID)
		}
		gauge(credentialExpiryDesc, float64(c.Expires.Unix()))
		switch p := c.Problem(now); {
		case p == doctor.CredentialExpired:
			gauge(credentialExpiredDesc, 1)
		case p == doctor.CredentialExpiring && !c.ShortLived():
			gauge(credentialExpiringDesc, 1)
		}
	}
}
