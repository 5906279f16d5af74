package switchyard

import (
	"context"
	"net"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/client/transport"
	"github.com/switchyard-dev/switchyard/internal/link"
)

// linkFits says whether the hot calls can go over package link: the server is one
// TCP address, and nothing was asked of gRPC that link does not do.
func (o *dialOptions) linkFits(target string) bool {
	if o.grpcOnly || len(o.grpc) > 0 || strings.Contains(target, "/") {
		return false
	}
	_, _, err := net.SplitHostPort(target)
	return err == nil
}

func newLink(target string, o *dialOptions) *link.Client {
	dial := func(ctx context.Context) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "tcp", target)
	}
	if o.tls != nil {
		dial = transport.SecureDial(target, o.tls)
	}
	options := link.ClientOptions{Dial: dial, Codec: newCodec(), MaxMessage: o.maxMessage}
	if o.apiKey != nil {
		options.Authorization = transport.APIKey(o.apiKey).Authorization
	}
	return link.NewClient(options)
}
