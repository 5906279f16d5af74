package push

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/switchyard-dev/switchyard/httpclient"
)

const maxURLs = 100

// target is where requests go. The endpoints have only a scheme and a host, so errors of the transport cannot show more.
type target struct {
	endpoints     []httpclient.Endpoint
	resource      url.URL // the path and the query
	authorization string
	// credentials are what may be secret. Error pages often repeat the request.
	credentials []string
}

// parseTarget never quotes a URL in its errors.
func parseTarget(urls []string) (t target, err error) {
	if len(urls) == 0 || len(urls) > maxURLs {
		return t, fmt.Errorf("there must be 1 to %d URLs", maxURLs)
	}
	var first *url.URL
	for i, text := range urls {
		u, err := parseURL(strings.TrimSpace(text))
		if err != nil {
			return t, fmt.Errorf("URL %d %w", i+1, err)
		}
		if i == 0 {
			first = u
		}
		if u.RequestURI() != first.RequestURI() || u.User.String() != first.User.String() || u.Scheme != first.Scheme {
			return t, fmt.Errorf("URL %d may differ from the first only in its host and port", i+1)
		}
		if e := (httpclient.Endpoint{URL: (&url.URL{Scheme: u.Scheme, Host: u.Host}).String()}); !slices.Contains(t.endpoints, e) {
			t.endpoints = append(t.endpoints, e)
		}
	}
	t.resource = url.URL{Path: first.Path, RawPath: first.RawPath, RawQuery: first.RawQuery}
	t.credentials = []string{first.RawQuery}
	if first.User != nil {
		password, _ := first.User.Password()
		token := base64.StdEncoding.EncodeToString([]byte(first.User.Username() + ":" + password))
		t.authorization, t.credentials = "Basic "+token, append(t.credentials, token, password)
	}
	for pair := range strings.SplitSeq(first.RawQuery, "&") {
		// Hiding every "1" would garble the text.
		if _, value, _ := strings.Cut(pair, "="); len(value) >= 6 {
			decoded, _ := url.QueryUnescape(value)
			t.credentials = append(t.credentials, value, decoded)
		}
	}
	return t, nil
}

func parseURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || strings.ContainsAny(text, "# "):
		return nil, errors.New("must look like https://HOST/PATH or http://HOST:PORT/PATH, with special characters percent-encoded")
	case strings.Contains(text, ","+u.Scheme+"://"):
		return nil, errors.New("is a list; repeat --url instead")
	}
	if port, err := strconv.ParseUint(u.Port(), 10, 16); u.Port() != "" && (err != nil || port == 0) {
		return nil, errors.New("must have a port from 1 to 65535")
	}
	return u, nil
}

// Redact hides the credentials of the URL in what the application has answered.
func (t target) Redact(text string) string {
	for _, c := range t.credentials {
		if c != "" {
			text = strings.ReplaceAll(text, c, "[hidden]")
		}
	}
	return text
}
