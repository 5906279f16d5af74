package membership

import (
	"context"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
)

func TestResolve_takesNamesAndAddresses(t *testing.T) {
	names := Options{}.resolver(slog.New(slog.DiscardHandler))
	for address, want := range map[string]string{"localhost:7482": "127.0.0.1", "10.1.2.3:7482": "10.1.2.3", ":7482": "0.0.0.0", "[::1]:7482": "::1"} {
		if ip, port, err := names.own(t.Context(), address); err != nil || ip != want || port != 7482 {
			t.Errorf("%s: %s, %d, %v", address, ip, port, err)
		}
	}
	over, cancel := context.WithCancel(t.Context())
	cancel()
	for _, address := range []string{"nowhere.invalid:7482", "localhost", "localhost:http"} {
		if _, _, err := names.own(over, address); err == nil {
			t.Errorf("%s: no error", address)
		}
	}
}

// elsewhere is reserved for documentation, so no machine has it. Nothing is sent to it.
const elsewhere = "203.0.113.1"

// answers is a DNS that gives each answer in turn, and the last one from then on.
func answers(all ...string) func(context.Context, string) ([]netip.Addr, error) {
	return func(context.Context, string) (ips []netip.Addr, _ error) {
		for ip := range strings.FieldsSeq(all[0]) {
			ips = append(ips, netip.MustParseAddr(ip))
		}
		if len(all) > 1 {
			all = all[1:]
		}
		return ips, nil
	}
}

func TestResolve_outwaitsAStaleAnswerAndAcceptsALastingOne(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for want, dns := range map[string][]string{"127.0.0.1": {"", elsewhere, elsewhere + " 127.0.0.1"}, elsewhere: {elsewhere}} {
			ip, _, err := resolver{answers(dns...), slog.New(slog.DiscardHandler)}.own(t.Context(), "pod:7482")
			require.NoError(t, err)
			require.Equal(t, want, ip)
		}
	})
}

func TestWatchName_noticesAnAnswerThatWasStaleForLonger(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := &gossip{self: elsewhere + ":7482", rejoin: time.Second, names: resolver{lookup: answers(elsewhere, "", elsewhere+" 127.0.0.2", "127.0.0.1")}}
		m := &Membership{gossip: g}
		require.NoError(t, m.Misplaced())
		g.watchName(t.Context(), "pod:7482")
		require.ErrorContains(t, m.Misplaced(), "pod has moved to 127.0.0.1")
	})
}

func TestStart_reportsARefusalBehindANameThatAlsoLeadsToItself(t *testing.T) {
	other := mustStart(t, "a", nil, func(o *Options) { o.Listen = ports.Address(t) })
	_, port, _ := strings.Cut(other.Address(), ":")
	_, err := start(t, "b", nil, func(o *Options) {
		o.Self.ClusterID, o.Listen, o.Seeds, o.lookup = "wrong", "127.0.0.2:"+port, []string{"service:" + port}, answers("127.0.0.2 127.0.0.1")
	})
	var refused *RefusedError
	require.ErrorAs(t, err, &refused)
	require.Equal(t, WrongCluster, refused.Cause)
}
