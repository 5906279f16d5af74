package gateway

import (
	"crypto/sha256"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/peer"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/access/keys"
	rpcs "github.com/switchyard-dev/switchyard/internal/frontend/method"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestAccess_nodeWithoutTheStoreAdmitsOnlyWhatCannotWait(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "keys")
		loopback := netip.MustParseAddrPort("127.0.0.1:1")
		from := &Origin{Listener: &Listener{Admin: true, Anonymous: true}, local: loopback, remote: loopback}
		ctx := peer.NewContext(t.Context(), &peer.Peer{AuthInfo: from})
		admits := func(method string) bool {
			k, err := keys.New(keys.Options{File: file, Logger: slog.New(slog.DiscardHandler)})
			require.NoError(t, err)
			_, err = Gate{Keys: k}.admit(ctx, rpcs.Named(method))
			if err != nil {
				require.Equal(t, reason.NotReady, reason.Of(err))
			}
			return err == nil
		}
		for _, need := range rpcs.All {
			method := need.Name
			describes := need.Right == access.Operate && method != v1.ClusterService_CheckStore_FullMethodName
			require.Equal(t, describes || method == v1.ClusterService_BootstrapCluster_FullMethodName, admits(method), method)
		}

		noKeys := sha256.Sum256(nil)
		require.NoError(t, os.WriteFile(file, noKeys[:], 0o600))
		require.True(t, admits(v1.ClusterService_UpdateBuckets_FullMethodName), "a cluster without keys can be repaired")
		require.False(t, admits(v1.AccessService_CreateKey_FullMethodName), "the first key may be newer than the file")
	})
}
