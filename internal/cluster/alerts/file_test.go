package alerts

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStateFile_isOnlyReplacedIfItIsEmptyOrARecordOfAlerts(t *testing.T) {
	for content, replaced := range map[string]bool{
		"":                                     true,
		`{"cluster":"other","incidents":null}`: true,
		"a secret\n":                           false,
		`{"cluster":"test"}`:                   false,
	} {
		file := filepath.Join(t.TempDir(), "state")
		require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
		m := New(Options{Cluster: "test", File: file, Logger: discard}, Settings{})
		stop := m.keepSaving()
		m.unsaved <- struct{}{}
		stop()
		after, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Equal(t, replaced, string(after) != content, content)
	}
}
