package push

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

const maxURLs = 100

// target is where requests go.
type target struct {
	scheme        string
	hosts         []string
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
		if !slices.Contains(t.hosts, u.Host) {
			t.hosts = append(t.hosts, u.Host)
		}
	}
	t.scheme = first.Scheme
	t.resource = url.URL{Path: first.Path, RawPath: first.RawPath, RawQuery: first.RawQuery}
	t.credentials = []string{first.RawQuery}
	if first.User != nil {
		password, _ := first.User.Password()
		token := base64.StdEncoding.EncodeToString([]byte(first.User.Username() + ":" + password))
		t.authorization = "Basic " + token
		t.credentials = append(t.credentials, token, password)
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
	case err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" || strings.ContainsAny(text, "# "):
		return nil, errors.New("must look like https://HOST/PATH or http://HOST:PORT/PATH, with special characters percent-encoded")
	case strings.Contains(text, ","+u.Scheme+"://"):
		return nil, errors.New("is a list; repeat --url instead")
	}
	if port, err := strconv.ParseUint(u.Port(), 10, 16); u.Port() != "" && (err != nil || port == 0) {
		return nil, errors.New("must have a port from 1 to 65535")
	}
	return u, nil
}

// origin names a URL in logs and metrics, without the parts that may be secret.
func (t *target) origin(host int) string { return t.scheme + "://" + t.hosts[host] }
