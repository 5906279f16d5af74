package redact

import (
	"io"
	"maps"
	"regexp"
	"strings"
)

// secrets also matches those that are truncated or mistyped. The group is a key's prefix and ID.
var secrets = regexp.MustCompile(`(swyd_[[:alnum:]]{7,9}_)[[:alnum:]]{16,}|eyJ[\w-]{12,}\.[\w.-]+`)

// String returns text without secrets. The ID of an API key stays.
func String(text string) string {
	if !strings.Contains(text, "swyd_") && !strings.Contains(text, "eyJ") {
		return text
	}
	return secrets.ReplaceAllString(text, "${1}REDACTED")
}

// Values returns m, or a copy without the secrets if its values have any.
func Values(m map[string]string) map[string]string {
	for key, value := range m {
		if safe := String(value); safe != value {
			m = maps.Clone(m)
			m[key] = safe
		}
	}
	return m
}

// Writer removes secrets on their way to To. A write must not end within one.
type Writer struct{ To io.Writer }

func (w Writer) Write(p []byte) (int, error) {
	if _, err := io.WriteString(w.To, String(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}
