package server

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/access"
)

func TestConfig_checksOtherSecretsWithoutShowingThem(t *testing.T) {
	const long = "a secret of enough bytes"
	for want, cl := range map[string]ClusterConfig{
		"needs cluster.secret": {OtherSecrets: []string{long}},
		"too short":            {Secret: long, OtherSecrets: []string{"hunter2"}},
		"too many":             {Secret: long, OtherSecrets: slices.Repeat([]string{long}, 5)},
	} {
		c := DefaultConfig()
		c.Cluster.ID, c.Node.Name, c.Cluster.ReplicaSet = "c", "n1", "s1"
		c.Cluster.Secret, c.Cluster.OtherSecrets = cl.Secret, cl.OtherSecrets
		err := c.Validate()
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), cl.OtherSecrets[0])
		require.Equal(t, "REDACTED", c.withoutSecrets()["cluster.other_secrets"])
	}
}

func TestRootKeyFile_hasOneOrTwoKeys(t *testing.T) {
	file := filepath.Join(t.TempDir(), "root.key")
	read := func(lines ...string) (string, error) {
		require.NoError(t, os.WriteFile(file, []byte(strings.Join(lines, "\r\n")), 0o600))
		return rootKey(file)
	}
	var keys []string
	for range 3 {
		_, key, err := access.NewKey(rand.Reader)
		require.NoError(t, err)
		keys = append(keys, key)
	}
	both, err := read(keys[0], "", keys[1])
	require.NoError(t, err)
	require.ElementsMatch(t, keys[:2], strings.Fields(both))
	for _, bad := range [][]string{keys, {keys[0], "typo"}, {}} {
		_, err = read(bad...)
		require.ErrorContains(t, err, "access.root_key_file")
	}
}
