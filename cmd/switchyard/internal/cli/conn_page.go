package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
)

// Endpoint is one address of a node.
type Endpoint struct {
	Address string
	// Authority is the HOST:PORT that the node's certificate names, if that is not Address.
	Authority string
}

// PageError is an answer other than 200.
type PageError struct {
	Status   int               `json:"-"`
	Reason   string            `json:"reason"`
	Message  string            `json:"message"`
	Metadata map[string]string `json:"metadata"`
}

func (e *PageError) Error() string { return cmp.Or(e.Message, fmt.Sprintf("HTTP status %d", e.Status)) }

// GetPage fetches a page such as /metrics from a node, with the credentials and the TLS settings of the global flags.
func (a *App) GetPage(ctx context.Context, from Endpoint, path string) ([]byte, error) {
	// A bare transport follows no redirect and uses no proxy, so the key goes nowhere else.
	transport, page := &http.Transport{DisableKeepAlives: true}, url.URL{Scheme: "http", Host: from.Address, Path: path}
	if strings.Contains(a.Address+a.AdminAddress, "https://") || a.ca != "" || a.Cert != "" {
		source, err := a.tlsSource()
		if err != nil {
			return nil, err
		}
		page.Scheme, transport.TLSClientConfig = "https", source()
		transport.TLSClientConfig.ServerName, _, _ = net.SplitHostPort(from.Authority)
	}
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, page.String(), nil)
	if err != nil {
		return nil, err
	}
	key, err := a.currentKey()
	if err != nil {
		return nil, err
	}
	if key != "" {
		req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(key))
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(http.MaxBytesReader(nil, resp.Body, maxAnswer))
	if err != nil || resp.StatusCode == http.StatusOK {
		return body, err
	}
	refusal := &PageError{Status: resp.StatusCode}
	_ = json.Unmarshal(body, refusal) // The status is enough if something else has answered.
	return nil, refusal
}
