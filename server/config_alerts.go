package server

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/webhook"
	"github.com/switchyard-dev/switchyard/internal/cluster/alerts"
)

// maxAlertURLs limits each list of receivers.
const maxAlertURLs = 16

// AlertsConfig says where a node sends alerts; see docs/alerts.md. All nodes of a cluster should have the same.
type AlertsConfig struct {
	// SlackURLs get messages in the format of Slack's incoming webhooks.
	SlackURLs []string `yaml:"slack_urls"`
	// WebhookURLs get signed JSON.
	WebhookURLs []string `yaml:"webhook_urls"`
	// WebhookSecret signs it, as Standard Webhooks says. WebhookSecretFile has it instead, and is read for each request.
	WebhookSecret     string `yaml:"webhook_secret"`
	WebhookSecretFile string `yaml:"webhook_secret_file"`
	// HeartbeatURL gets a GET every 30 seconds while alerts can be sent.
	HeartbeatURL string `yaml:"heartbeat_url"`
	// After is how long a problem must last before it is sent. 0 means 90 seconds.
	After time.Duration `yaml:"after"`
	// LateAfter is how long a task may be ready before its queue is behind. 0 means 5 minutes.
	LateAfter time.Duration `yaml:"late_after"`
	// Ignore has the problems that are not sent, as PROBLEM or PROBLEM:NAMESPACE/QUEUE, in which * stands for any text.
	Ignore []string `yaml:"ignore"`
	// StateFile records what has been sent. By default it is in the data directory, if the node has one.
	StateFile string `yaml:"state_file"`
}

const (
	defaultAlertsAfter = 90 * time.Second
	defaultLateAfter   = 5 * time.Minute
)

// validate never quotes a URL or a secret.
func (c AlertsConfig) validate() error {
	err := cmp.Or(checkAlertURLs("alerts.slack_urls", c.SlackURLs), checkAlertURLs("alerts.webhook_urls", c.WebhookURLs),
		between("alerts.after", cmp.Or(c.After, defaultAlertsAfter), time.Second, 24*time.Hour),
		between("alerts.late_after", cmp.Or(c.LateAfter, defaultLateAfter), time.Second, 30*24*time.Hour))
	if err != nil {
		return err
	}
	if err := alerts.CheckURL(c.HeartbeatURL); err != nil && c.HeartbeatURL != "" {
		return fmt.Errorf("alerts.heartbeat_url: %w", err)
	}
	for _, pattern := range c.Ignore {
		if _, err := alerts.ParsePattern(pattern); err != nil {
			return fmt.Errorf("alerts.ignore: %w", err)
		}
	}
	switch {
	case c.WebhookSecret != "" && c.WebhookSecretFile != "":
		return errors.New("alerts: set webhook_secret or webhook_secret_file, not both")
	case c.WebhookSecret != "":
		_, err = c.secrets()
	case c.WebhookSecretFile == "" && len(c.WebhookURLs) > 0:
		return errors.New("alerts.webhook_urls: needs alerts.webhook_secret or alerts.webhook_secret_file; " + webhook.HowToMakeSecret)
	}
	return err
}

func checkAlertURLs(setting string, urls []string) error {
	if len(urls) > maxAlertURLs {
		return fmt.Errorf("%s: there are %d URLs; at most %d are allowed", setting, len(urls), maxAlertURLs)
	}
	for i, u := range urls {
		if err := alerts.CheckURL(u); err != nil {
			return fmt.Errorf("%s[%d]: %w", setting, i, err)
		}
		if first := slices.Index(urls, u); first < i {
			return fmt.Errorf("%s[%d]: this is the same URL as %[1]s[%[3]d]", setting, i, first)
		}
	}
	return nil
}

// secrets returns nothing if none are set.
func (c AlertsConfig) secrets() (s webhook.Secrets, err error) {
	if c.WebhookSecretFile != "" {
		if s, err = webhook.ReadSecrets(c.WebhookSecretFile); err != nil {
			return nil, fmt.Errorf("alerts.webhook_secret_file: %w", err)
		}
	} else if c.WebhookSecret != "" {
		if s, err = webhook.ParseSecrets(c.WebhookSecret); err != nil {
			return nil, fmt.Errorf("alerts.webhook_secret: %w", err)
		}
	}
	return s, nil
}

// settings needs a valid configuration.
func (c AlertsConfig) settings() alerts.Settings {
	s := alerts.Settings{
		Heartbeat: alerts.Receiver{Name: "heartbeat_url", URL: c.HeartbeatURL, Format: alerts.Ping},
		Secrets:   c.secrets, After: cmp.Or(c.After, defaultAlertsAfter),
	}
	for i, u := range c.SlackURLs {
		s.Receivers = append(s.Receivers, alerts.Receiver{Name: fmt.Sprintf("slack_urls[%d]", i), URL: u, Format: alerts.Slack})
	}
	for i, u := range c.WebhookURLs {
		s.Receivers = append(s.Receivers, alerts.Receiver{Name: fmt.Sprintf("webhook_urls[%d]", i), URL: u, Format: alerts.JSON})
	}
	for _, text := range c.Ignore {
		pattern, _ := alerts.ParsePattern(text)
		s.Ignore = append(s.Ignore, pattern)
	}
	return s
}

func (c Config) alertsWarnings() (warnings []string) {
	a := c.Alerts
	if len(a.SlackURLs)+len(a.WebhookURLs) == 0 {
		return nil
	}
	if c.Matching.HistoryQueues == 0 {
		warnings = append(warnings, "matching.history_queues is 0, so no alerts are sent for queues")
	}
	if c.onPostgres() && !c.clustered() && a.StateFile == "" {
		warnings = append(warnings, "alerts.state_file is not set and there is no data directory, so a restart forgets which alerts were sent")
	}
	return warnings
}

// shown returns the value of a setting of alerts without its secrets, and false for settings that have none.
func (c AlertsConfig) shown(setting string) (value string, ok bool) {
	origins := func(urls []string) string {
		var all []string
		for _, u := range urls {
			all = append(all, alerts.Origin(u))
		}
		return writtenList(all)
	}
	switch {
	case setting == "alerts.slack_urls":
		return origins(c.SlackURLs), true
	case setting == "alerts.webhook_urls":
		return origins(c.WebhookURLs), true
	case setting == "alerts.heartbeat_url" && c.HeartbeatURL != "":
		return alerts.Origin(c.HeartbeatURL), true
	case setting == "alerts.webhook_secret" && c.WebhookSecret != "":
		return "REDACTED", true
	}
	return "", false
}
