package webhook

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"unicode"

	"github.com/switchyard-dev/switchyard/internal/base/textfile"
)

const (
	maxSecrets = 8
	// The sizes that Standard Webhooks allows.
	minSecretBytes, maxSecretBytes = 24, 64
)

// HowToMakeSecret ends the errors about a missing or wrong secret.
const HowToMakeSecret = `to make one: echo "whsec_$(openssl rand -base64 32)"`

// Secrets are decoded keys. Each of them signs every request.
type Secrets []string

// ParseSecrets reads secrets between white space or commas. A # begins a comment. Errors never quote the text.
func ParseSecrets(text string) (s Secrets, err error) {
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		for word := range strings.FieldsFuncSeq(line, func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
			encoded, marked := strings.CutPrefix(strings.Trim(word, `"'`), "whsec_")
			key, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(encoded, "="))
			if !marked || err != nil || len(key) < minSecretBytes || len(key) > maxSecretBytes {
				return nil, fmt.Errorf("line %d: a secret is whsec_ and then %d to %d bytes in base64; %s", i+1, minSecretBytes, maxSecretBytes, HowToMakeSecret)
			}
			if s = append(s, string(key)); len(s) > maxSecrets {
				return nil, fmt.Errorf("there are more than %d secrets", maxSecrets)
			}
		}
	}
	if s == nil {
		return nil, errors.New("there is no secret; " + HowToMakeSecret)
	}
	return s, nil
}

// ReadSecrets reads them from a file.
func ReadSecrets(path string) (Secrets, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	s, err := ParseSecrets(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return s, nil
}

// Sign returns the header Webhook-Signature.
func (s Secrets) Sign(id, timestamp string, body []byte) string {
	signatures := make([]string, len(s))
	for i, key := range s {
		mac := hmac.New(sha256.New, []byte(key))
		mac.Write([]byte(id + "." + timestamp + "."))
		mac.Write(body)
		signatures[i] = "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
	}
	return strings.Join(signatures, " ")
}
