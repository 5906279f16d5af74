package push

import (
	"context"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/base/webhook"
)

// FollowSecrets takes the secrets from a file every second, until ctx ends. It tells say of changes and problems.
func (s *Sender) FollowSecrets(ctx context.Context, path string, say func(string)) {
	follow(ctx, path, "secrets", say, func() (bool, error) {
		next, err := webhook.ReadSecrets(path)
		if err != nil {
			return false, err
		}
		return !slices.Equal(*s.secrets.Swap(&next), next), nil
	})
}
