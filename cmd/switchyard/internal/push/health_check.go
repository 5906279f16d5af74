package push

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/net/circuit"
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

var errNoHealthPath = errors.New("--url-health-path seems to be wrong, and is ignored until it works")

// VerifyHealthPath warns of a wrong path before it is needed.
func (s *Sender) VerifyHealthPath() {
	if s.healthPath == nil {
		return
	}
	if err := s.checkOnce(0); errors.Is(err, errNoHealthPath) {
		s.say(err.Error())
	} else if err != nil && s.lifetime.Err() == nil {
		s.say("the health check fails, which keeps a failing URL from getting tasks: " + s.Redact(err.Error()))
	}
}

// checkHealth checks a URL's host for as long as the ejection of that epoch lasts.
func (s *Sender) checkHealth(host, epoch int) {
	previous := circuit.CheckPassed
	for {
		result := circuit.CheckPassed
		err := s.checkOnce(host)
		if errors.Is(err, errNoHealthPath) {
			result = circuit.Unchecked
		} else if err != nil {
			result = circuit.CheckFailed
		}
		if s.lifetime.Err() != nil || !s.router.setHealth(host, epoch, result) {
			return
		}
		if result == circuit.CheckFailed {
			err = fmt.Errorf("%s gets no tasks until its health check passes: %s", s.origin(host), s.Redact(err.Error()))
			s.lastFailure.Store(new(err.Error()))
		}
		if err != nil && result != previous {
			s.say(err.Error())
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
	response, err := s.transport.Load().RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	switch status := response.StatusCode; {
	case status/100 == 2:
		s.healthPathWorks.Store(true)
		return nil
	case status < 500 && !s.healthPathWorks.Load():
		return fmt.Errorf("%w: HTTP %d", errNoHealthPath, status)
	default:
		return fmt.Errorf("HTTP %d", status)
	}
}
