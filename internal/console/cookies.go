package console

import (
	"crypto/hmac"
	"encoding/base64"
	"net/http"
	"strings"
)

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
