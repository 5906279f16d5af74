package console

import (
	"cmp"
	"crypto/hmac"
	"encoding/base64"
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/console/session"
)

// login is the data of the page for signing in.
type login struct {
	// Name is that of the server, and Issuer that of the identity provider, if there is one.
	Name, Issuer string
	// Certified is the name in the browser's certificate, with which it can go on to Next without signing in.
	Certified, Next string
}

// toLogin sends an unauthenticated client to the sign-in page, which redirects it back.
func (r *request) toLogin() *view {
	r.Who = nil
	if r.posted() {
		return redirect(Root + "login")
	}
	// A link from another site comes without the session's cookie. From a page of our own, it comes with it.
	if r.http.Header.Get("Sec-Fetch-Site") == "cross-site" && r.http.Header.Get("Sec-Fetch-Dest") == "document" {
		return onward(r.Here())
	}
	return redirect(r.URL("login", "ns", "", "next", r.Here()))
}

// onward is like redirect, but makes the browser forget that it has come from another site.
func onward(address string) *view { return page("onward", "One moment", ownPage(address)) }

func loginPage(r *request) (*view, error) {
	data := login{Name: r.console.opts.Name}
	if o := r.console.opts.OIDC; o != nil {
		data.Issuer = o.name()
	}
	// A session takes precedence over a certificate.
	if r.console.sessions.Find(r.cookie(sessionCookie)) == nil {
		if who, err := r.console.opts.Node.Identify(r.ctx); err == nil && who.Credential == access.Certificate {
			data.Certified, data.Next = who.Name, ownPage(r.Query.Get("next"))
		}
	}
	v := page("login", "Sign in", data)
	if r.Query.Has("check") {
		// The browser has just signed in, but drops the cookie if the connection is not secure.
		if r.console.sessions.Find(r.cookie(sessionCookie)) != nil {
			return redirect(ownPage(r.Query.Get("next"))), nil
		}
		v.Problem = "the key is valid, but the browser did not keep the session; open the console with https, and allow its cookies"
	}
	return v, nil
}

func signIn(r *request) (*view, error) {
	if err := r.beginSession(strings.TrimSpace(r.Form.Get("key")), ""); err != nil {
		return r.notSignedIn(err)
	}
	return redirect(r.Here("check", "1")), nil
}

// beginSession signs the browser in if the node accepts a credential.
func (r *request) beginSession(credential, label string) error {
	if credential == "" {
		return reason.New(codes.Unauthenticated, reason.Unauthenticated, nil, "enter an API key")
	}
	node, ctx := r.console.opts.Node, withCredential(r.ctx, credential)
	who, err := node.Identify(ctx)
	if err != nil {
		node.Audit(ctx, nil, "SignIn", nil, err)
		return err
	}
	// A server without keys lets any text pass, and that is no news for the log.
	if who.Credential == "" {
		credential = "none"
	} else {
		node.Audit(ctx, who, "SignIn", nil, nil)
	}
	r.console.sessions.End(r.cookie(sessionCookie))
	// The credential is cut from a form, all of which it would keep in memory.
	id := r.console.sessions.Begin(owner(who), label, strings.Clone(credential))
	r.setCookie(sessionCookie, id, int(session.Lifetime/time.Second))
	return nil
}

// notSignedIn returns the page for signing in again, with the reason.
func (r *request) notSignedIn(err error) (*view, error) {
	r.Query.Del("check")
	v, _ := loginPage(r)
	e := reason.From(err)
	v.Problem = e.Message()
	v.status = cmp.Or(map[codes.Code]int{codes.Unavailable: http.StatusServiceUnavailable}[e.Code()], http.StatusForbidden)
	return v, nil
}

func signOut(r *request) (*view, error) {
	r.console.sessions.End(r.cookie(sessionCookie))
	r.setCookie(sessionCookie, "", -1)
	return redirect(Root + "login"), nil
}

const (
	// The prefix keeps other hosts of the domain from setting these.
	sessionCookie = "__Host-switchyard-session"
	oidcCookie    = "__Host-switchyard-oidc"

	noticeCookie = "switchyard-notice"
	themeCookie  = "switchyard-theme"
	// dismissedCookie has the marks of the operations that the user does not want to see any more, the latest first.
	dismissedCookie = "switchyard-dismissed"
	// zoneCookie has the browser's minutes east of UTC. The script sets it.
	zoneCookie = "switchyard-zone"
)

func (r *request) cookie(name string) string {
	if c, err := r.http.Cookie(name); err == nil {
		return c.Value
	}
	return ""
}

// setCookie sets a cookie for so many seconds. A negative number removes it.
func (r *request) setCookie(name, value string, seconds int) {
	c := &http.Cookie{Name: name, Value: value, Path: Root, MaxAge: seconds, HttpOnly: true, SameSite: http.SameSiteStrictMode}
	if strings.HasPrefix(name, "__Host-") {
		c.Path, c.Secure = "/", true
	}
	if name == oidcCookie {
		c.SameSite = http.SameSiteLaxMode // It has to come back with the issuer's redirect.
	}
	http.SetCookie(r.writer, c)
}

// leave gives the browser a text that it can read but not change, for take.
func (r *request) leave(name, text string, seconds int) {
	value := base64.RawURLEncoding.EncodeToString([]byte(text))
	r.setCookie(name, value+"."+r.console.sign(name, value), seconds)
}

// take returns and removes the text that leave has given to the browser, or "".
func (r *request) take(name string) string {
	value, code, found := strings.Cut(r.cookie(name), ".")
	if !found {
		return ""
	}
	r.setCookie(name, "", -1)
	if !hmac.Equal([]byte(code), []byte(r.console.sign(name, value))) {
		return ""
	}
	text, _ := base64.RawURLEncoding.DecodeString(value)
	return string(text)
}

func setTheme(r *request) (*view, error) {
	r.setCookie(themeCookie, r.Form.Get("theme")[:min(len(r.Form.Get("theme")), 8)], 365*24*60*60)
	return redirect(ownPage(r.Query.Get("next"))), nil
}

// ownPage returns an address if it is one of the console, and else that of the overview.
func ownPage(address string) string {
	path, _, _ := strings.Cut(address, "?")
	if !strings.HasPrefix(path, Root) || strings.Trim(path, "abcdefghijklmnopqrstuvwxyz/-") != "" || len(address) > 2000 {
		return Root
	}
	return address
}
