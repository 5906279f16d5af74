// Screenshots runs a cluster under the load of a company, and takes the pictures of the console in docs/img.
//
// The server records its history in real time, so the charts are as long as the run.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/browser"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

var (
	binary = flag.String("binary", "", "the built `program`")
	out    = flag.String("out", ".", "`directory` for the pictures")
	length = flag.Duration("time", time.Hour, "how long the company works before the pictures are taken")
	port   = flag.Int("port", 7580, "the first of 30 ports for the cluster")
	serve  = flag.Bool("serve", false, "take no pictures, and keep the company working until Ctrl-C")
	from   = flag.String("from", "", "take the pictures from the console at this `URL`, of a company that is working, with $SWITCHYARD_API_KEY")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	if *from != "" {
		return takePictures(ctx, *from, os.Getenv("SWITCHYARD_API_KEY"))
	}
	dir, err := os.MkdirTemp("", "switchyard-screenshots")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	var nodes []*browser.Node
	for i := range 3 {
		n, err := startNode(dir, i)
		if err != nil {
			return err
		}
		defer n.Close()
		nodes = append(nodes, n)
	}
	c := &company{node: nodes[0], length: *length}
	if err := bootstrap(ctx, c.node); err != nil {
		return err
	}
	if err := c.open(ctx); err != nil {
		return err
	}

	console := "http://" + c.node.Addr + "/console"
	log.Printf("the company is working; sign in at %s with %s", console, c.node.Key)
	c.start = time.Now()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go c.run(ctx)
	if *serve {
		<-ctx.Done()
		return nil
	}
	if !pause(ctx, *length) {
		return ctx.Err()
	}
	return takePictures(ctx, console, c.node.Key)
}

func startNode(dir string, i int) (*browser.Node, error) {
	name, at := fmt.Sprintf("n%d", i+1), *port+10*i
	dir = filepath.Join(dir, name)
	config := fmt.Sprintf(`
listen: 127.0.0.1:%d
data_dir: %s
admin: {shared: true}
console: {shared: true}
node: {name: %s, zone: %c}
cluster: {id: kestrel-prod, listen: "127.0.0.1:%d", gossip: "127.0.0.1:%d", seeds: ["127.0.0.1:%d"], replica_set: s1}
`, at, filepath.Join(dir, "data"), name, 'a'+i, at+1, at+2, *port+2)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	file := filepath.Join(dir, "config.yaml")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return nil, err
	}
	n := &harness.Node{Program: *binary, Dir: dir, Args: []string{"server", "--config", file}}
	return &browser.Node{Node: n}, n.Launch()
}

// bootstrap creates the store, and the key of the person on call.
func bootstrap(ctx context.Context, n *browser.Node) error {
	n.Addr = fmt.Sprintf("127.0.0.1:%d", *port)
	err := browser.Until(ctx, func() error {
		_, err := n.Run(ctx, "cluster", "bootstrap", "--replica-sets", "1", "--members", "3")
		return err
	})
	if err != nil {
		return fmt.Errorf("%w\n%s", err, n.Log())
	}
	if err := n.AwaitReady(ctx); err != nil {
		return err
	}
	n.Key, err = n.Run(ctx, "access", "key", "add", "on-call", "--can", "admin")
	return err
}
