package cli

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/internal/base/redact"
)

// PostgresFlags has those of --postgres-url and --postgres-schema that were given, as variables. They are appended to the
// environment from which a configuration is loaded.
type PostgresFlags []string

// Bind adds the flags to c.
func (p *PostgresFlags) Bind(c *cobra.Command) {
	set := func(name, value string) { *p = append(*p, fmt.Sprintf("SWITCHYARD_POSTGRES_%s=%s", name, value)) }
	c.Flags().Func("postgres-url", "`URL` of the PostgreSQL database; other users can see a flag, so prefer SWITCHYARD_POSTGRES_URL for a password", func(url string) error {
		// A variable that is not set must not select the embedded engine.
		if url == "" {
			return errors.New("must not be empty")
		}
		set("URL", url)
		set("URL_FILE", "")
		return nil
	})
	c.Flags().Func("postgres-schema", "`SCHEMA` in that database (default switchyard, in a cluster switchyard_SET)", func(schema string) error {
		set("SCHEMA", schema)
		return nil
	})
}

var urlPassword = regexp.MustCompile(`(postgres(?:ql)?://?[^\s:]*:)\S+@`)

var passwordParameter = regexp.MustCompile(`(password *= *)(?:'(?:\\.|[^'])*'|[^\s&"]+)`)

// Redact hides API keys, tokens and the passwords of PostgreSQL URLs. An error quotes a URL that was put in the wrong place.
func Redact(text string) string {
	text = passwordParameter.ReplaceAllString(redact.String(text), "${1}REDACTED")
	return urlPassword.ReplaceAllStringFunc(text, func(url string) string {
		if strings.HasSuffix(url, "//user:password@") {
			return url // This is the example in an error.
		}
		return urlPassword.ReplaceAllString(url, "${1}REDACTED@")
	})
}
