package alerts

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/webhook"
)

// Settings can change while a Monitor runs.
type Settings struct {
	Receivers []Receiver
	// Heartbeat has no URL if there is none.
	Heartbeat Receiver
	// Secrets returns those that sign JSON. It is called for each request, so that they can be replaced.
	Secrets func() (webhook.Secrets, error)
	// After is how long a problem must last. All other times follow from it.
	After  time.Duration
	Ignore []Pattern
}

func (s Settings) active() bool { return len(s.Receivers) > 0 || s.Heartbeat.URL != "" }

// round is the time between two looks at the cluster.
func (s Settings) round() time.Duration { return min(s.After/9, 10*time.Second) }

// settle is how long a problem must be gone, and the time between two heartbeats.
func (s Settings) settle() time.Duration { return min(s.After/3, 30*time.Second) }

// Format is what a receiver gets.
type Format int

// The formats.
const (
	JSON Format = iota
	Slack
	// Ping is a GET.
	Ping
)

// Receiver is a URL. Only its Name and its origin may be shown.
type Receiver struct {
	Name   string
	URL    string
	Format Format
}

// id is the same on all nodes, whatever the order of their receivers is.
func (r Receiver) id() string {
	sum := sha256.Sum256(fmt.Append(nil, r.Format, r.URL))
	return hex.EncodeToString(sum[:6])
}

// CheckURL returns why a receiver cannot have a URL, without quoting it.
func CheckURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || (u.Scheme != "http" && u.Scheme != "https") || strings.ContainsAny(text, " \t") {
		return errors.New("this is not a URL that begins with https:// or http://")
	}
	return nil
}

// Origin returns the part of a URL that is no secret.
func Origin(text string) string {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" {
		return "REDACTED"
	}
	return u.Scheme + "://" + u.Host
}

// Pattern selects problems. An empty queue stands for all of them, and for those that concern no queue.
type Pattern struct{ problem, queue string }

// ParsePattern reads PROBLEM or PROBLEM:NAMESPACE/QUEUE, in which * stands for any text.
func ParsePattern(text string) (Pattern, error) {
	problem, queue, hasQueue := strings.Cut(text, ":")
	_, err := path.Match(queue, "")
	if hasQueue && (err != nil || strings.Count(queue, "/") != 1) {
		return Pattern{}, fmt.Errorf("%q is not PROBLEM:NAMESPACE/QUEUE, such as queue_behind:default/batch-*", text)
	}
	known := slices.ContainsFunc(Problems(), func(p Problem) bool { return matches(problem, string(p)) && (!hasQueue || kinds[p].ofQueue) })
	if !known {
		return Pattern{}, fmt.Errorf("%q matches no problem; docs/alerts.md lists them", text)
	}
	return Pattern{problem, queue}, nil
}

func matches(pattern, text string) bool {
	ok, _ := path.Match(pattern, text) // A malformed pattern matches nothing.
	return ok
}

func (s Settings) ignores(k Key) bool {
	return slices.ContainsFunc(s.Ignore, func(p Pattern) bool {
		return matches(p.problem, string(k.Problem)) && (p.queue == "" || (k.Queue != "" && matches(p.queue, k.Namespace+"/"+k.Queue)))
	})
}
