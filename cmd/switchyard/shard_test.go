package main

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard/internal/cluster/admin"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/test/localsets"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// TestShardScripts runs the commands on a cluster's store against replica sets in this process.
func TestShardScripts(t *testing.T) {
	tier.Declare(t, tier.CI)
	testscript.Run(t, testscript.Params{
		Dir:                 filepath.Join("testdata", "shard"),
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup:               setUpScript,
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits": cmdExits,
			"until": cmdUntil,
			"sets":  cmdSets,
			"await": cmdAwait,
			"found": cmdFound,

			"readenv": cmdReadEnv,
		},
	})
}

// found NAME FILE PATTERN waits until a file has what the pattern's group matches, and sets a variable to it.
func cmdFound(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 {
		ts.Fatalf("usage: found NAME FILE PATTERN")
	}
	pattern, err := regexp.Compile(args[2])
	ts.Check(err)
	for end := time.Now().Add(waitLimit); ; time.Sleep(10 * time.Millisecond) {
		// It need not be there yet.
		text, _ := os.ReadFile(ts.MkAbs(args[1]))
		if m := pattern.FindSubmatch(text); m != nil {
			ts.Setenv(args[0], string(m[1]))
			return
		}
		if time.Now().After(end) {
			ts.Fatalf("nothing in %s matched %s within %v:\n%s", args[1], args[2], waitLimit, text)
		}
	}
}

// sets BUCKETS MEMBERS SET... starts nodes of replica sets of which nothing is bootstrapped.
func cmdSets(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 3 {
		ts.Fatalf("usage: sets BUCKETS MEMBERS SET...")
	}
	buckets, err := strconv.ParseUint(args[0], 10, 32)
	ts.Check(err)
	members, err := strconv.Atoi(args[1])
	ts.Check(err)
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()
	c, err := localsets.Start(ctx, localsets.Options{Sets: args[2:], Members: members, Buckets: uint32(buckets), Bare: true, Engine: raftengine.Options{Memory: true}})
	ts.Check(err)
	ts.Defer(c.Close)
	var nodes []membership.Node
	for _, set := range args[2:] {
		for _, m := range c.Members(set) {
			nodes = append(nodes, membership.Node{
				Name: m.ID, ClusterID: localsets.ClusterID, BucketCount: uint32(buckets), Roles: membership.Frontend | membership.Storage,
				PublicAddress: "public-" + m.ID + ":7480", InternalAddress: m.Address, ReplicaSet: set, Member: m.ID, Zone: "zone" + m.ID[len(m.ID)-1:],
			})
		}
	}
	view, err := membership.Static(nodes[0], nodes[1:])
	ts.Check(err)
	ts.Defer(func() { _ = view.Close() })
	s, err := admin.New(admin.Options{Router: c.Members(args[2])[0].Router, Members: view, ClusterID: localsets.ClusterID})
	ts.Check(err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	ts.Check(err)
	g := grpc.NewServer()
	s.Register(g)
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = g.Serve(l) // ends with Stop
	}()
	ts.Defer(func() { g.Stop(); <-served })
	ts.Setenv("SWITCHYARD_ADDRESS", l.Addr().String())
}
