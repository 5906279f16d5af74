package push

import (
	"context"
	"fmt"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/base/textfile"
)

const (
	maxTokenBytes = 16 << 10
	bearer        = "Bearer "
)

// ReadToken reads a bearer token from a file. Errors never quote its content.
func ReadToken(path string) (string, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return "", err
	}
	token := strings.TrimPrefix(strings.Trim(strings.TrimSpace(text), `"'`), bearer)
	switch {
	case token == "":
		return "", fmt.Errorf("%s has no token", path)
	case len(token) > maxTokenBytes:
		return "", fmt.Errorf("%s has more than the %d bytes that a token can have", path, maxTokenBytes)
	case strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }):
		return "", fmt.Errorf("%s must have only the token: one word of printable ASCII", path)
	}
	return token, nil
}

// FollowToken is like FollowSecrets, for the bearer token.
func (s *Sender) FollowToken(ctx context.Context, path string, say func(string)) {
	follow(ctx, path, "token", say, func() (bool, error) {
		next, err := ReadToken(path)
		if err != nil {
			return false, err
		}
		return *s.token.Swap(&next) != next, nil
	})
}
