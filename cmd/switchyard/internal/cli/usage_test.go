package cli

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNearest_suggestsWhatWasMeant(t *testing.T) {
	names := []string{"add", "work", "queue", "bench", "version"}
	for typed, want := range map[string]string{
		"ad": "add", "wrok": "work", "quue": "queue", "qu": "queue", "vresion": "version", "xyz": "", "": "", "deployment": "",
	} {
		require.Equal(t, want, Nearest(typed, names), "typed %q", typed)
	}
}
