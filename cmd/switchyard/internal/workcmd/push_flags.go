package workcmd

import (
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/push"
	"github.com/switchyard-dev/switchyard/internal/base/textfile"
)

const (
	secretVariable     = "SWITCHYARD_PUSH_SECRET"
	defaultPushTimeout = 5 * time.Minute
)

const pushHelp = `

With --url instead of CMD, each task is posted to your application as JSON, and
signed according to Standard Webhooks with ` + secretVariable + ` or
--secret-file. A 2xx completes the task, and its body is the result. The header
"Switchyard-Outcome: dead" makes it dead. A refused connection, and a 429 or 503
with Retry-After, cost no attempt. Any other answer fails the attempt.`

type pushFlags struct {
	urls               []string
	secretFile, ca     string
	unsigned, noResult bool
}

func (f *pushFlags) bind(c *cobra.Command) {
	fs := c.Flags()
	fs.StringArrayVar(&f.urls, "url", nil, "post each task to this `URL` instead of running a command; repeat it to balance over several hosts")
	fs.StringVar(&f.secretFile, "secret-file", "", "with --url: `FILE` with the secrets that sign requests, reloaded when it changes (default: those in "+secretVariable+")")
	fs.BoolVar(&f.unsigned, "unsigned", false, "with --url: do not sign requests")
	fs.StringVar(&f.ca, "url-ca", "", "with --url: `FILE` with the CA certificates that verify the application (default: those of the system)")
	fs.BoolVar(&f.noResult, "no-result", false, "with --url: do not store the answer as the task's result")
}

func (f *pushFlags) check(given func(string) bool) error {
	refused, why := []string{"secret-file", "unsigned", "url-ca", "no-result"}, "needs --url"
	if f.urls != nil {
		refused, why = []string{"dead-exit-code", "snooze", "task-logs"}, "is for a command, not for --url"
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

func (f *pushFlags) sender(a *cli.App, concurrency int) (_ *push.Sender, err error) {
	c := push.Config{URLs: f.urls, Namespace: a.Namespace, Concurrency: concurrency}
	switch {
	case f.unsigned:
	case f.secretFile != "":
		if c.Secrets, err = push.ReadSecrets(f.secretFile); err != nil {
			return nil, fmt.Errorf("--secret-file: %w", err)
		}
	case a.Getenv(secretVariable) == "":
		return nil, fmt.Errorf("--url needs --unsigned, or a secret in %s or --secret-file; %s", secretVariable, push.HowToMakeSecret)
	default:
		if c.Secrets, err = push.ParseSecrets(a.Getenv(secretVariable)); err != nil {
			return nil, fmt.Errorf("%s: %w", secretVariable, err)
		}
	}
	if f.ca != "" {
		pem, err := textfile.Read(f.ca)
		if err != nil {
			return nil, fmt.Errorf("--url-ca: %w", err)
		}
		if c.Roots = x509.NewCertPool(); !c.Roots.AppendCertsFromPEM([]byte(pem)) {
			return nil, fmt.Errorf("--url-ca: %s has no certificate in PEM", f.ca)
		}
	}
	return push.New(c)
}
