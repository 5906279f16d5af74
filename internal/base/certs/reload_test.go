package certs

import (
	"crypto/tls"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func twoAuthorities(t *testing.T) (all [2]PEM) {
	for i := range all {
		var err error
		all[i], err = NewAuthority("ca", time.Now(), time.Hour)
		require.NoError(t, err)
	}
	return all
}

func TestSource_keepsItsAuthoritiesWhileTheFileIsHalfWritten(t *testing.T) {
	cas := twoAuthorities(t)
	file := filepath.Join(t.TempDir(), "ca.pem")
	require.NoError(t, os.WriteFile(file, cas[0].Cert, 0o600))
	s, err := Open(Files{CA: file}, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	before := s.Client(tls.VersionTLS13).RootCAs
	both := slices.Concat(cas[1].Cert, cas[0].Cert, []byte("# a comment\n"))
	for _, end := range []int{len(cas[1].Cert) + 1, len(cas[1].Cert) + 100, len(both) - 16, len(both)} {
		require.NoError(t, os.WriteFile(file, both[:end], 0o600))
		require.Equal(t, end < len(both), before.Equal(s.Client(tls.VersionTLS13).RootCAs), end)
	}
}

func TestAuthority_isFoundAmongOthersByItsKey(t *testing.T) {
	cas := twoAuthorities(t)
	for _, ca := range cas {
		found, err := PEM{Cert: slices.Concat(cas[0].Cert, cas[1].Cert), Key: ca.Key}.Authority()
		require.NoError(t, err)
		require.Equal(t, ca.Cert, found.Cert())
	}
}
