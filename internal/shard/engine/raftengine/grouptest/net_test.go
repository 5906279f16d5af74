package grouptest

import (
	"context"
	"net"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/switchyard-dev/switchyard/internal/test/ports"
)

// dialOptions make connections that obey the cut of the member that dials.
func (m *member) dialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			if m.cut.Load() {
				return nil, errCut
			}
			c, err := m.connect(ctx, address)
			if err != nil {
				return nil, err
			}
			return gated{c, m.cut}, nil
		}),
	}
}

// listen gives the member an address, unless it has one.
func (m *member) listen() net.Listener {
	if inMemory != nil {
		m.address = m.id
		return inMemory.listen(m.address)
	}
	if m.address == "" {
		m.address = ports.Address(m.t)
	}
	l, err := net.Listen("tcp", m.address)
	require.NoError(m.t, err)
	return l
}

func (m *member) connect(ctx context.Context, address string) (net.Conn, error) {
	if inMemory != nil {
		return inMemory.dialer(m.id)(ctx, address)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}
