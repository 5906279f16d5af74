package main

import (
	"context"
	"fmt"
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
func (a *app) withAdmin(fn func(grpc.ClientConnInterface) error) error {
	opts := []grpc.DialOption{failFast, grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxAnswer))}
	if err := a.applyProfileTLS(); err != nil {
		return err
	}
	address, public := a.adminAddress, a.address
	advice := "check admin.listen on the node, and whether it needs TLS (--ca or --profile)"
	if address == "" {
		advice = "run this command on the node's machine, or set admin.listen there and pass it as --admin-address"
		var err error
		for node := range strings.SplitSeq(a.address, ",") {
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
			opts = append(opts, grpc.WithAuthority(strings.TrimPrefix(public, "https://")))
		}
	}
	client, err := a.dialAt(address, switchyard.WithGRPC(opts...))
	if err != nil {
		return err
	}
	defer client.Close()
	err = fn(client.Conn())
	if err != nil && address != public && fromServer(err) && unreachable(reason.From(err)) {
		return &exitError{code: exitUnavailable, err: fmt.Errorf(
			"cannot reach the admin address %s: %s; %s", address, dialProblem(reason.From(err).Message()), advice)}
	}
	return err
}

// findAdmin returns the admin address of the node at public. An empty request, which has no
// effect, shows whether the node has a separate one.
func (a *app) findAdmin(public string) (string, error) {
	client, err := a.dialAt(public, switchyard.WithGRPC(failFast))
	if err != nil {
		return "", err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), a.timeout)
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
