package storagerpc

import (
	"errors"
	"io/fs"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

func TestCalls_noCallEndsTheSharedStream(t *testing.T) {
	ctx, reg := testContext(t), storage.NewRegistry()
	names := []string{"\xff", strings.Repeat("x", MaxMessage)}
	for name, fail := range map[string]func() error{
		"invalid text":  func() error { return errors.New("\xff") },
		"cut character": func() error { return errors.New(strings.Repeat("€", 10_000)) },
		"invalid panic": func() error { panic("\xff") },
		"nil pointer":   func() error { return (*fs.PathError)(nil) },
	} {
		reg.Register(name, func(*storage.Tx, []byte) ([]byte, error) { return nil, fail() })
		names = append(names, name)
	}
	_, address := serve(t, ServerOptions{Storage: newStorage(t, "", reg)})
	c := dial(t, address, ClientOptions{})
	for _, name := range names {
		_, err := c.Call(ctx, write, 1, name, nil)
		_, own := errors.AsType[*storage.RemoteError](err)
		require.True(t, own || errors.Is(err, shard.FunctionFailed) || errors.Is(err, shard.FunctionNotFound), "%.20q: %v", name, err)
	}
}

func TestCalls_errorsAreBoundedAndCountTowardsAMessage(t *testing.T) {
	f := flight{st: &callStream{}}
	f.finish(nil, status.Error(codes.Internal, strings.Repeat("x", batchBytes)))
	require.EqualValues(t, proto.Size(f.result.GetError()), f.bytes)
	require.Less(t, f.bytes, int64(batchBytes))
}
