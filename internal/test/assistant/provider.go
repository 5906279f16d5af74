package assistant

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/assistant/audit"
)

// Provider is the mock of the outside world. It is safe for concurrent use.
type Provider struct {
	url   string
	mu    sync.Mutex
	calls []audit.Call
}

// Record returns all calls so far.
func (p *Provider) Record(ctx context.Context) ([]audit.Call, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		var page []audit.Call
		if _, err := request(ctx, http.MethodGet, fmt.Sprint(p.url, "/record?after=", len(p.calls)), nil, &page); err != nil {
			return nil, err
		}
		p.calls = append(p.calls, page...)
		if len(page) < recordPage {
			return slices.Clip(p.calls), nil
		}
	}
}

const recordPage = 1000

// Fail has embeddings and completions refused with a status for some time. 0 ends that.
func (p *Provider) Fail(ctx context.Context, status int, d time.Duration) error {
	answer, err := request(ctx, http.MethodPut, p.url+"/fault", map[string]any{"status": status, "seconds": d.Seconds()}, nil)
	if err == nil && answer != http.StatusOK {
		return fmt.Errorf("the provider has answered %d", answer)
	}
	return err
}

// A connection of its own for each request keeps a restart from failing one that it has never seen.
var client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}

// request decodes the body of a successful answer, unless into is nil.
func request(ctx context.Context, method, url string, body, into any) (status int, _ error) {
	text, err := json.Marshal(body)
	if err != nil {
		return 0, err
	}
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(text))
	if err != nil {
		return 0, err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := client.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	if into == nil || resp.StatusCode >= http.StatusMultipleChoices {
		return resp.StatusCode, nil
	}
	return resp.StatusCode, json.NewDecoder(resp.Body).Decode(into)
}
