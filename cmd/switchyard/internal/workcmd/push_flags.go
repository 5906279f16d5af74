package workcmd

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/push"
	"github.com/switchyard-dev/switchyard/internal/base/webhook"
)

const secretVariable = "SWITCHYARD_PUSH_SECRET"

const pushHelp = `

With --url instead of CMD, each task is posted to your application as JSON, and
signed according to Standard Webhooks with ` + secretVariable + ` or
--secret-file. A 2xx completes the task, and its body is the result. The header
"Switchyard-Outcome: dead" makes it dead. A refused connection, and a 429 or 503
with Retry-After, cost no attempt. Any other answer fails the attempt. A URL that
fails for task after task gets only probes, while the other tasks wait. After a
504, a slow 502 or 503, a broken connection or a stop, the application may still
be working, so the task stays leased until the request's time limit is over.`

type pushFlags struct {
	urls               []string
	secretFile, ca     string
	tokenFile          string
	healthPath         string
	metricsListen      string
	unsigned, noResult bool
}

func (f *pushFlags) bind(c *cobra.Command) {
	fs := c.Flags()
	fs.StringArrayVar(&f.urls, "url", nil, "post each task to this `URL` instead of running a command; repeat it to balance over several hosts")
	fs.StringVar(&f.secretFile, "secret-file", "", "with --url: `FILE` with the secrets that sign requests, reloaded when it changes (default: those in "+secretVariable+")")
	fs.BoolVar(&f.unsigned, "unsigned", false, "with --url: do not sign requests")
	fs.StringVar(&f.ca, "url-ca", "", "with --url: `FILE` with the CA certificates that verify the application, reloaded when it changes (default: those of the system)")
	fs.StringVar(&f.tokenFile, "url-token-file", "", "with --url: `FILE` with a bearer token for the application, reloaded when it changes")
	fs.StringVar(&f.healthPath, "url-health-path", "", "with --url: send a failing URL no task until a GET of this `PATH` on its host succeeds")
	fs.StringVar(&f.metricsListen, "metrics-listen", "", "with --url: serve /metrics, /healthz and /readyz at this `HOST:PORT`, without credentials")
	fs.BoolVar(&f.noResult, "no-result", false, "with --url: do not store the answer as the task's result")
}

func (f *pushFlags) check(given func(string) bool) error {
	refused := []string{"secret-file", "unsigned", "url-ca", "url-token-file", "url-health-path", "metrics-listen", "no-result"}
	why := "needs --url"
	if f.urls != nil {
		refused = []string{"dead-exit-code", "snooze", "task-logs"}
		why = "is for a command, not for --url"
	}
	for _, name := range refused {
		if given(name) {
			return fmt.Errorf("--%s %s", name, why)
		}
	}
	switch {
	case f.unsigned && given("secret-file"):
		return errors.New("use --secret-file or --unsigned, not both")
	case f.noResult && given("result"):
		return errors.New("use --result or --no-result, not both")
	case strings.HasPrefix(f.secretFile, "whsec_"):
		return errors.New("--secret-file takes the name of a file; a secret itself goes into " + secretVariable)
	}
	return nil
}

func (f *pushFlags) sender(a *cli.App, concurrency int, timeout time.Duration, result string) (_ *push.Sender, err error) {
	c := push.Config{URLs: f.urls, Namespace: a.Namespace, Concurrency: concurrency, Timeout: timeout, HealthPath: f.healthPath}
	if result != cli.None {
		c.CheckBody = func(body []byte) error { return checkResult(result, body) }
	}
	if f.tokenFile != "" {
		if c.Token, err = push.ReadToken(f.tokenFile); err != nil {
			return nil, fmt.Errorf("--url-token-file: %w", err)
		}
	}
	switch {
	case f.unsigned:
	case f.secretFile != "":
		if c.Secrets, err = webhook.ReadSecrets(f.secretFile); err != nil {
			return nil, fmt.Errorf("--secret-file: %w", err)
		}
	case a.Getenv(secretVariable) == "":
		return nil, fmt.Errorf("--url needs --unsigned, or a secret in %s or --secret-file; %s", secretVariable, webhook.HowToMakeSecret)
	default:
		if c.Secrets, err = webhook.ParseSecrets(a.Getenv(secretVariable)); err != nil {
			return nil, fmt.Errorf("%s: %w", secretVariable, err)
		}
	}
	if f.ca != "" {
		if c.Roots, err = push.ReadRoots(f.ca); err != nil {
			return nil, fmt.Errorf("--url-ca: %w", err)
		}
	}
	return push.New(c)
}
