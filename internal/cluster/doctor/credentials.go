package doctor

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// The kinds of credentials.
const (
	APIKey            = "api_key"
	ClientCertificate = "client_certificate"
)

const (
	// A warning begins in the last tenth of a life, so that a credential which is renewed in time causes none. It begins no
	// earlier than maxNotice before the end.
	noticeShare = 10
	maxNotice   = 30 * 24 * time.Hour
	// shortLife is the longest life of a credential that is meant to run out.
	shortLife = 24 * time.Hour
	// A credential is in use for inUseFor after a call. Without a successor, it is taken to be needed for MaxIdle.
	inUseFor = 10 * time.Minute
	MaxIdle  = 30 * 24 * time.Hour
	// An expired credential is reported for refusedFor after a call with it, and for MissedFor if it was in use to the end.
	refusedFor = 3 * time.Minute
	MissedFor  = 24 * time.Hour
)

// RenewAt returns when the warnings about a credential or a certificate begin.
func RenewAt(created, expires time.Time) time.Time {
	return expires.Add(-min(expires.Sub(created)/noticeShare, maxNotice))
}

// Credential is an API key or a certificate of a client, which expires.
type Credential struct {
	Kind string `json:"kind"`
	// ID is that of a key, or a fingerprint.
	ID      string    `json:"id"`
	Name    string    `json:"name"`
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires"`
	// LastUsed is the last call while it was valid, and LastRefused the last one after that.
	LastUsed    time.Time `json:"last_used,omitzero"`
	LastRefused time.Time `json:"last_refused,omitzero"`
	// Renewed says that one with the same name lasts longer.
	Renewed bool `json:"renewed,omitempty"`
}

// ShortLived reports whether its end is no surprise.
func (c Credential) ShortLived() bool { return c.Expires.Sub(c.Created) <= shortLife }

// Problem returns CredentialExpiring, CredentialExpired, or nothing.
func (c Credential) Problem(now time.Time) Problem {
	if !now.Before(c.Expires) {
		// Workers give up when they are refused, so silence does not mean that all is well.
		missed := !c.ShortLived() && !c.Renewed && c.Expires.Sub(c.LastUsed) < inUseFor && now.Sub(c.Expires) < MissedFor
		if missed || now.Sub(c.LastRefused) < refusedFor {
			return CredentialExpired
		}
		return ""
	}
	replaced := c.Renewed && now.Sub(c.LastUsed) > inUseFor
	forgotten := now.Sub(later(c.Created, c.LastUsed)) > MaxIdle
	if replaced || forgotten || now.Before(RenewAt(c.Created, c.Expires)) {
		return ""
	}
	return CredentialExpiring
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// MergeCredentials returns each credential once, with all that is known of it. Those that expire first come first.
func MergeCredentials(all []Credential) []Credential {
	type key struct{ kind, text string }
	byID := map[key]Credential{}
	lasts := map[key]time.Time{}
	for _, c := range all {
		id, name := key{c.Kind, c.ID}, key{c.Kind, c.Name}
		c.LastUsed = later(c.LastUsed, byID[id].LastUsed)
		c.LastRefused = later(c.LastRefused, byID[id].LastRefused)
		c.Renewed = c.Renewed || byID[id].Renewed
		byID[id] = c
		lasts[name] = later(lasts[name], c.Expires)
	}
	merged := slices.SortedFunc(maps.Values(byID), func(a, b Credential) int { return cmp.Or(a.Expires.Compare(b.Expires), cmp.Compare(a.ID, b.ID)) })
	for i, c := range merged {
		merged[i].Renewed = c.Renewed || lasts[key{c.Kind, c.Name}].After(c.Expires)
	}
	return merged
}

func judgeCredentials(r *report, f Facts) string {
	var all []Credential
	for _, m := range f.answered() {
		all = append(all, m.Node.Credentials...)
	}
	for _, c := range MergeCredentials(all) {
		what := "the API key"
		advice := "create a new key, give it to its programs, and run switchyard access key revoke " + c.ID
		if c.Kind == ClientCertificate {
			what = "the client certificate"
			advice = "give its programs a new certificate with the same name"
		}
		switch c.Problem(f.Now) {
		case CredentialExpired:
			r.add(Error, "", advice, "%s %q (%s) expired %s ago, so its calls are refused", what, c.Name, c.ID, text.Age(f.Now.Sub(c.Expires))).
				is(CredentialExpired).about(c.ID)
		case CredentialExpiring:
			r.add(Warning, "", advice, "%s %q (%s) expires in %s", what, c.Name, c.ID, text.Age(c.Expires.Sub(f.Now))).
				is(CredentialExpiring).about(c.ID).secondaryIf(c.ShortLived())
		}
	}
	return when(len(all) > 0, "no API key or client certificate that is in use expires soon")
}
