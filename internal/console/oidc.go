package console

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
)

const (
	// oidcSeconds is how long a user may take at the identity provider.
	oidcSeconds = 600
	// oidcCalls limits the requests that wait for the identity provider, because anybody can make them.
	oidcCalls = 16
)

// OIDC signs users in at an OpenID Connect issuer, with an authorization code and PKCE. The ID token becomes the
// credential of the session, so the node must accept tokens of this issuer that are made for ClientID.
type OIDC struct {
	// Issuer is the issuer's URL. ClientSecret is empty for a public client.
	Issuer, ClientID, ClientSecret string
	// Origin is the scheme and host at which browsers reach the console.
	Origin string
	// Scopes are asked for besides "openid".
	Scopes []string
	Client *http.Client

	provider atomic.Pointer[oidc.Provider]
	waiting  atomic.Int32
}

func (o *OIDC) name() string {
	if u, err := url.Parse(o.Issuer); err == nil {
		return u.Hostname()
	}
	return o.Issuer
}

var (
	errNoOIDC     = reason.New(codes.Unimplemented, reason.UnknownMethod, nil, "this console has no identity provider")
	errNoIssuer   = reason.New(codes.Unavailable, reason.NotReady, nil, "the identity provider cannot be reached; try again, or see the server log")
	errOtherState = reason.New(codes.Unauthenticated, reason.Unauthenticated, nil, "signing in took too long, or was started in another browser; try again")
	errNoIDToken  = reason.New(codes.Unauthenticated, reason.Unauthenticated, nil, "the identity provider did not sign you in")
)

// oidcClient returns the settings of the exchange with the issuer, and a context for it.
func (r *request) oidcClient() (context.Context, *oauth2.Config, error) {
	o := r.console.opts.OIDC
	if o == nil {
		return nil, nil, errNoOIDC
	}
	r.atEnd(func() { o.waiting.Add(-1) })
	if o.waiting.Add(1) > oidcCalls {
		return nil, nil, errNoIssuer
	}
	ctx := oidc.ClientContext(r.ctx, o.Client)
	if o.provider.Load() == nil {
		provider, err := oidc.NewProvider(ctx, o.Issuer)
		if err != nil {
			r.console.opts.Logger.Warn("cannot reach the OIDC issuer", "issuer", o.Issuer, "err", err)
			return nil, nil, errNoIssuer
		}
		o.provider.Store(provider)
	}
	return ctx, &oauth2.Config{
		ClientID: o.ClientID, ClientSecret: o.ClientSecret, Endpoint: o.provider.Load().Endpoint(),
		RedirectURL: o.Origin + Root + "login/callback", Scopes: append([]string{oidc.ScopeOpenID}, o.Scopes...),
	}, nil
}

// beginOIDC sends the browser to the issuer. The node remembers nothing, because anybody can ask for this: the browser
// keeps the state, and the verifier and the nonce follow from that by a secret.
func beginOIDC(r *request) (*view, error) {
	_, client, err := r.oidcClient()
	if err != nil {
		return r.notSignedIn(err)
	}
	state := rand.Text()
	r.leave(oidcCookie, state+" "+ownPage(r.Query.Get("next")), oidcSeconds)
	return redirect(client.AuthCodeURL(state, oauth2.S256ChallengeOption(r.console.sign("verifier", state)), oidc.Nonce(r.console.sign("nonce", state)))), nil
}

func finishOIDC(r *request) (*view, error) {
	state, next, _ := strings.Cut(r.take(oidcCookie), " ")
	token, label, err := r.redeem(state)
	if err != nil {
		r.console.opts.Node.Audit(r.ctx, nil, "SignIn", nil, err)
		return r.notSignedIn(err)
	}
	if err := r.beginSession(token, label); err != nil {
		return r.notSignedIn(err)
	}
	return onward(next), nil
}

// redeem exchanges the issuer's code for an ID token, and returns that with what its owner is called.
func (r *request) redeem(state string) (token, label string, err error) {
	if state == "" || !hmac.Equal([]byte(state), []byte(r.Query.Get("state"))) {
		return "", "", errOtherState
	}
	if r.Query.Get("code") == "" {
		return "", "", r.refusedByIssuer(r.Query.Get("error"), r.Query.Get("error_description"))
	}
	ctx, client, err := r.oidcClient()
	if err != nil {
		return "", "", err
	}
	answer, err := client.Exchange(ctx, r.Query.Get("code"), oauth2.VerifierOption(r.console.sign("verifier", state)))
	if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); ok && refusal.ErrorCode != "" {
		return "", "", r.refusedByIssuer(refusal.ErrorCode, refusal.ErrorDescription)
	}
	var verified *oidc.IDToken
	if err == nil {
		token, _ = answer.Extra("id_token").(string)
		verified, err = r.console.opts.OIDC.provider.Load().Verifier(&oidc.Config{ClientID: client.ClientID}).Verify(ctx, token)
	}
	if err != nil {
		r.console.opts.Logger.Warn("the OIDC issuer gave no valid ID token", "err", err)
		return "", "", errNoIDToken
	}
	if verified.Nonce != r.console.sign("nonce", state) {
		return "", "", errOtherState
	}
	var claims struct {
		Name  string `json:"preferred_username"`
		Email string `json:"email"`
	}
	_ = verified.Claims(&claims) // Without them, the subject will do.
	return token, cmp.Or(claims.Name, claims.Email), nil
}

// refusedByIssuer logs and returns an error of RFC 6749. It often names a wrong setting, such as a scope that does not exist.
func (r *request) refusedByIssuer(code, description string) error {
	if code == "" {
		return errNoIDToken
	}
	code, description = fmt.Sprintf("%.60s", code), fmt.Sprintf("%.400s", description)
	r.console.opts.Logger.Warn("the OIDC issuer refused a sign-in", "error", code, "description", description)
	return reason.New(codes.Unauthenticated, reason.Unauthenticated, nil, "the identity provider did not sign you in: %q",
		strings.TrimSuffix(code+": "+description, ": "))
}
