package switchyard

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDial_refusesCredentialFilesThatItCannotUse(t *testing.T) {
	empty := filepath.Join(t.TempDir(), "empty")
	require.NoError(t, os.WriteFile(empty, []byte("\n"), 0o600))
	for want, option := range map[string]DialOption{
		"empty is empty":          WithAPIKeyFile(empty),
		"cannot read the API key": WithAPIKeyFile(""),
		"contains no certificate": WithTLSFiles(TLSFiles{CA: empty}),
		"cannot load the TLS":     WithTLSFiles(TLSFiles{Cert: empty + ".missing"}),
		"has a Key but no Cert":   WithTLSFiles(TLSFiles{Key: empty}),
	} {
		_, err := Dial("127.0.0.1:1", option)
		require.ErrorContains(t, err, want)
	}
}

func TestDial_takesTheLastOfSeveralCredentials(t *testing.T) {
	client, err := Dial("127.0.0.1:1", WithAPIKeyFile("missing"), WithAPIKey("key"), WithTLSFiles(TLSFiles{CA: "missing"}), WithTLS(nil))
	require.NoError(t, err)
	require.NoError(t, client.Close())
}
