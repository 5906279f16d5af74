package push

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	checkInterval = 500 * time.Millisecond
	checkTimeout  = 3 * time.Second
)

func parseHealthPath(path string) (*url.URL, error) {
	u, err := url.ParseRequestURI(path)
	if err != nil || !strings.HasPrefix(path, "/") || strings.ContainsAny(path, "# ") {
		return nil, errors.New("the health path must look like /up, with special characters percent-encoded")
	}
	return u, nil
}

// checkHealth checks a URL's host for as long as the ejection of that epoch lasts.
func (s *Sender) checkHealth(host, epoch int) {
	previous := unchecked
	for {
		result := checkPassed
		err := s.checkOnce(host)
		if err != nil {
			result = checkFailed
		}
		if s.lifetime.Err() != nil || !s.router.setHealth(host, epoch, result) {
			return
		}
		if err != nil && result != previous {
			s.say(fmt.Sprintf("%s gets no tasks until its health check passes: %s", s.origin(host), s.Redact(err.Error())))
		}
		previous = result
		pace.Sleep(s.lifetime, checkInterval)
	}
}

func (s *Sender) checkOnce(host int) error {
	ctx, cancel := context.WithTimeout(s.lifetime, checkTimeout)
	defer cancel()
	request, err := s.newRequest(ctx, http.MethodGet, host, *s.healthPath, nil)
	if err != nil {
		return err
	}
	response, err := s.transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode/100 != 2 {
		return fmt.Errorf("HTTP %d", response.StatusCode)
	}
	return nil
}
