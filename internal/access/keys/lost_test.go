package keys

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/test/localsets"
)

func newStore(t *testing.T) *router.Router { return localsets.Single(t, Register) }

func TestKeys_nodesOpenWhenAllAreRevokedButNotWhenTheyVanish(t *testing.T) {
	ctx, store, file := t.Context(), newStore(t), filepath.Join(t.TempDir(), "keys")
	start := func(file string) *Service {
		s, err := New(Options{Router: store, File: file, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		return s
	}
	read := func(s *Service) *access.Directory {
		require.NoError(t, s.Read(ctx))
		return s.Directory()
	}
	node, other := start(file), start("")
	var old string
	// The second round finds the marks of the first, as it would in an old backup.
	for range 2 {
		made, err := node.CreateKey(ctx, &v1.CreateKeyRequest{Name: "ops", Grants: []*v1.Grant{{Rights: access.Admin.Proto()}}})
		require.NoError(t, err)
		require.Nil(t, read(node).ByKey(old))
		old = made.GetSecret()
		require.NoError(t, node.call(ctx, fnRevoke, []byte{version}), "this leaves no mark")
		for _, s := range []*Service{node, start(file)} {
			require.NotNil(t, read(s).ByKey(old), "the operator still gets in")
			require.False(t, read(s).Open())
		}
		require.False(t, read(other).Open(), "it has never seen a key")

		_, err = other.RevokeKey(ctx, &v1.RevokeKeyRequest{All: true})
		require.NoError(t, err)
		for _, s := range []*Service{start(file), node, other} {
			require.True(t, read(s).Open())
		}
	}
}
