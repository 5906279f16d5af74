package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/server"
)

// withAdmin opens a connection to the admin address.
func (a *App) withAdmin(fn func(grpc.ClientConnInterface) error) error {
	return a.WithAdminNode(func(conn grpc.ClientConnInterface, _ Endpoint) error { return fn(conn) })
}

// WithAdminNode opens a connection to the admin address, and says where that is.
func (a *App) WithAdminNode(fn func(grpc.ClientConnInterface, Endpoint) error) error {
	var authority string
	opts := []grpc.DialOption{FailFast, grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxAnswer))}
	if err := a.applyProfileTLS(); err != nil {
		return err
	}
	address, public := a.AdminAddress, a.Address
	advice := "check admin.listen on the node, and whether it needs TLS (--ca or --profile)"
	if address == "" {
		advice = "run this command on the node's machine, or set admin.listen there and pass it as --admin-address"
		var err error
		for node := range strings.SplitSeq(a.Address, ",") {
			public = strings.TrimSpace(node)
			if address, err = a.findAdmin(public); err == nil {
				break
			}
		}
		if err != nil {
			return err
		}
		if address != public {
			// The node's certificate names its public host, not the loopback address.
			authority = strings.TrimPrefix(public, "https://")
			opts = append(opts, grpc.WithAuthority(authority))
		}
	}
	client, err := a.dialAt(address, switchyard.WithGRPC(opts...))
	if err != nil {
		return err
	}
	defer client.Close()
	first, _, _ := strings.Cut(address, ",")
	err = fn(client.Conn(), Endpoint{Address: strings.TrimSpace(strings.TrimPrefix(first, "https://")), Authority: authority})
	if err != nil && address != public && fromServer(err) && unreachable(reason.From(err)) {
		return &ExitError{Code: ExitUnavailable, Err: fmt.Errorf(
			"cannot reach the admin address %s: %s; %s", address, dialProblem(reason.From(err).Message()), advice)}
	}
	return err
}

// findAdmin returns the admin address of the node at public. An empty request, which has no
// effect, shows whether the node has a separate one.
func (a *App) findAdmin(public string) (string, error) {
	client, err := a.dialAt(public, switchyard.WithGRPC(FailFast))
	if err != nil {
		return "", err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), a.Timeout)
	defer cancel()
	var node peer.Peer
	_, err = v1.NewClusterServiceClient(client.Conn()).LocateKey(ctx, &v1.LocateKeyRequest{}, grpc.Peer(&node))
	switch {
	case node.Addr == nil || ctx.Err() != nil:
		return public, err
	case reason.Of(err) != reason.AdminOnly:
		return public, nil
	}
	local, _ := netip.ParseAddrPort(node.LocalAddr.String())
	remote, _ := netip.ParseAddrPort(node.Addr.String())
	return adminAddressOf(local.Addr(), remote, reason.From(err).Meta()), nil
}

// adminAddressOf derives the admin address from a connection to the public one. The address that the node
// reports is trusted only if the node runs on this machine: behind a tunnel or on another host, its loopback
// address could lead to a local node of a different cluster.
func adminAddressOf(local netip.Addr, remote netip.AddrPort, says map[string]string) string {
	if (remote.Addr().IsLoopback() || remote.Addr() == local) && says["address"] == remote.String() {
		return says["admin_address"]
	}
	return netip.AddrPortFrom(remote.Addr(), remote.Port()+server.AdminPortOffset).String()
}

// maxAnswer limits admin responses. Function results are the largest.
const maxAnswer = 80 << 20

// WithCluster opens a connection to the cluster service.
func (a *App) WithCluster(fn func(v1.ClusterServiceClient) error) error {
	return a.withAdmin(func(conn grpc.ClientConnInterface) error { return fn(v1.NewClusterServiceClient(conn)) })
}

// WithBackups opens a connection to the backup service.
func (a *App) WithBackups(fn func(v1.BackupServiceClient) error) error {
	return a.withAdmin(func(conn grpc.ClientConnInterface) error { return fn(v1.NewBackupServiceClient(conn)) })
}

// CallAdmin makes one call to a service at the admin address, limited by --timeout.
func CallAdmin[S any](parent context.Context, a *App, service func(grpc.ClientConnInterface) S, fn func(context.Context, S) error) error {
	ctx, cancel := context.WithTimeout(parent, a.Timeout)
	defer cancel()
	return a.withAdmin(func(conn grpc.ClientConnInterface) error { return fn(ctx, service(conn)) })
}

// Admin returns a connection for single calls to the admin address. Each call is limited by --timeout.
func (a *App) Admin() grpc.ClientConnInterface { return perCall{a.Timeout, a.withAdmin} }

// Cluster returns a client of the cluster service on Admin.
func (a *App) Cluster() v1.ClusterServiceClient { return v1.NewClusterServiceClient(a.Admin()) }

// EachOf calls fn for each message of a stream.
func EachOf[T any](stream grpc.ServerStreamingClient[T], fn func(*T) error) error {
	for {
		resp, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = fn(resp)
		}
		if err != nil {
			return err
		}
	}
}
