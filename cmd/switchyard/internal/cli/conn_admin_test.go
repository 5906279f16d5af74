package cli

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAdminAddress_neverLeadsToAnotherMachine(t *testing.T) {
	for name, c := range map[string]struct{ local, remote, listens, want string }{
		"loopback":        {"127.0.0.1", "127.0.0.2:7480", "127.0.0.2:7480", "127.0.0.1:99"},
		"this machine":    {"10.0.0.1", "10.0.0.1:7480", "10.0.0.1:7480", "127.0.0.1:99"},
		"another machine": {"10.0.0.2", "10.0.0.1:7480", "10.0.0.1:7480", "10.0.0.1:7485"},
		"a tunnel":        {"127.0.0.1", "127.0.0.1:9000", "127.0.0.1:7480", "127.0.0.1:9005"},
	} {
		says := map[string]string{"address": c.listens, "admin_address": "127.0.0.1:99"}
		require.Equal(t, c.want, adminAddressOf(netip.MustParseAddr(c.local), netip.MustParseAddrPort(c.remote), says), name)
	}
}
