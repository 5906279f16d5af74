package shop

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

// Secrets are parts of the names of customers, which occur only in values.
var Secrets = []string{"customer-", "@example.com"}

var (
	firstKey  = "first:" + strings.Repeat("A", 43) + "=\n"
	secondKey = "second:" + strings.Repeat("E", 43) + "=\n"
)

func (s *Shop) keyFile() string { return filepath.Join(s.dir, "value-keys") }

// keyUsers are the parts that read or write values. The relay only passes them on.
func (s *Shop) keyUsers() []*Part { return []*Part{s.Web, s.Worker, s.Push} }

func (s *Shop) giveKey() error {
	for _, p := range s.keyUsers() {
		p.env = append(p.env, "SWITCHYARD_VALUE_KEYS_FILE="+s.keyFile())
	}
	return os.WriteFile(s.keyFile(), []byte(firstKey), 0o600)
}

// RotateKey follows docs/guides/values.md: all parts learn the new key before any encrypts with it.
func (s *Shop) RotateKey(restart func(*Part) error) error {
	for _, keys := range []string{firstKey + secondKey, secondKey + firstKey} {
		if err := os.WriteFile(s.keyFile(), []byte(keys), 0o600); err != nil {
			return err
		}
		for _, p := range s.keyUsers() {
			if err := restart(p); err != nil {
				return err
			}
		}
	}
	return nil
}

// OutboxRows returns the waiting rows as text. It fails if there are none.
func (s *Shop) OutboxRows() (rows string, err error) {
	err = pgtest.Query(s.Database.URL(), "SELECT string_agg(t::text, ' ') FROM switchyard_outbox.tasks t", &rows)
	return rows, err
}
