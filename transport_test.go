package switchyard

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
)

func TestLink_isUsedOnlyForOneAddress(t *testing.T) {
	for target, want := range map[string]bool{
		"127.0.0.1:7480": true, "localhost:7480": true, "[::1]:7480": true,
		"dns:///localhost:7480": false, "unix:/tmp/x": false, "a:1,b:2": false, "localhost": false,
	} {
		o := defaultDialOptions()
		if got := o.linkFits(target); got != want {
			t.Errorf("%s: %v", target, got)
		}
	}
	for name, opt := range map[string]DialOption{
		"gRPC options": WithGRPC(grpc.WithUserAgent("x")), "gRPC only": WithGRPCOnly(),
	} {
		o := defaultDialOptions()
		opt(&o)
		if o.linkFits("127.0.0.1:7480") {
			t.Errorf("%s: link is used", name)
		}
	}
}

// The fake server knows only gRPC.
func TestLink_givesWayToGRPC(t *testing.T) {
	client := dialFake(t, startFake(t))
	require.NotNil(t, client.link)
	for range 2 {
		_, err := client.Add(t.Context(), "q", Task{Kind: "k"})
		require.NoError(t, err)
	}
}
