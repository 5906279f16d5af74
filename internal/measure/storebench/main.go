// Command storebench measures the store of a cluster: on a real disk, with syncs, and with gRPC
// between its members.
//
//	go run ./internal/measure/storebench MEASUREMENT [flags]
//
// The measurements:
//
//	speed      puts and gets of replica sets of one and of three, each member in a process of its own
//	failover   how long nobody can write after the process of a master was killed
//	moves      what those notice who use a bucket that moves, also when members die meanwhile
//	rebalance  how long an added replica set takes to fill, and what traffic notices of it
//	mapreduce  a count over all buckets, with a request per bucket and with one per replica set
package main

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"
)

// setup is what all measurements are given.
type setup struct {
	dir    string // for data, removed afterwards
	logger *slog.Logger
}

// measurement has the flags of one as its fields.
type measurement interface {
	flags(*flag.FlagSet)
	run(context.Context, setup) error
}

var measurements = map[string]measurement{"speed": &speed{}, "failover": &failover{}, "mapreduce": &mapReduce{}, "moves": &moves{}, "rebalance": &rebalance{}}

func main() {
	what := ""
	if len(os.Args) > 1 {
		what = os.Args[1]
	}
	err := fmt.Errorf("%q is none of speed, failover, mapreduce, moves and rebalance", what)
	if what == memberCommand {
		err = runMember(os.Args[2:])
	} else if m := measurements[what]; m != nil {
		err = run(m, what, os.Args[2:])
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "storebench %s: %v\n", what, err)
		os.Exit(1)
	}
}

func run(m measurement, name string, args []string) error {
	flags := flag.NewFlagSet(name, flag.ExitOnError)
	parent := flags.String("dir", "", "`directory` for data, on a real disk (default: the system's directory for temporary files)")
	verbose := flags.Bool("v", false, "say what everybody logs")
	m.flags(flags)
	_ = flags.Parse(args) // it exits
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	dir, err := os.MkdirTemp(*parent, "switchyard-storebench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	disk, err := describeDisk(dir)
	if err != nil {
		return err
	}
	fmt.Printf("%d processors, %s, %s; %s\n\n", runtime.NumCPU(), runtime.GOARCH, runtime.Version(), disk)
	s := setup{dir: dir, logger: slog.New(slog.DiscardHandler)}
	if *verbose {
		s.logger = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	return m.run(ctx, s)
}
