package system

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

// natsServer is one server or a cluster.
type natsServer struct {
	processes
	addrs   []string
	cert    *Certificate
	version string
	clients []jetstream.JetStream // the shared ones
	dialled atomic.Int64
	// With atLeader, clients connect to the leader of the last stream, whose number starts at 1.
	atLeader bool
	leader   int
}

func startNATS(nodes int) func(context.Context, Env) (Server, error) {
	return func(ctx context.Context, env Env) (Server, error) {
		s := &natsServer{cert: env.TLS}
		err := s.launch(ctx, env, nodes)
		if err == nil {
			err = s.await(ctx)
		}
		if err != nil {
			_ = s.Stop()
			return nil, err
		}
		return s, nil
	}
}

func (s *natsServer) launch(ctx context.Context, env Env, nodes int) error {
	binary := filepath.Join(env.Programs.Dir, "nats-server")
	version, err := output(ctx, binary, "--version")
	if err != nil {
		return err
	}
	s.version = strings.TrimPrefix(version, "nats-server: ")
	ports, err := freePorts(2 * nodes)
	if err != nil {
		return err
	}
	routes := make([]string, nodes)
	for i := range routes {
		if routes[i], err = env.Network.join(loopback(ports[nodes+i])); err != nil {
			return err
		}
	}
	sync := ""
	if env.Durability == Fsync {
		sync = "sync_interval: always"
	}
	for i := range nodes {
		name := fmt.Sprint("n", i+1)
		s.addrs = append(s.addrs, loopback(ports[i]))
		config := fmt.Sprintf("server_name: %s\nlisten: %q\njetstream {\n store_dir: %q\n max_file_store: 20GB\n %s\n}\n",
			name, s.addrs[i], filepath.Join(env.Dir, name), sync)
		if nodes > 1 {
			config += fmt.Sprintf("cluster {\n name: bench\n listen: %q\n advertise: %q\n routes: [\"nats://%s\"]\n}\n",
				loopback(ports[nodes+i]), routes[i], strings.Join(slices.Concat(routes[:i], routes[i+1:]), `", "nats://`))
		}
		if env.TLS != nil {
			config += fmt.Sprintf("tls {\n cert_file: %q\n key_file: %q\n}\n", env.TLS.Cert, env.TLS.Key)
		}
		path := filepath.Join(env.Dir, name+".conf")
		if err := os.WriteFile(path, []byte(config), 0o644); err != nil {
			return err
		}
		p, err := startProcess(env, nil, nil, binary, "-c", path)
		if err != nil {
			return err
		}
		s.processes = append(s.processes, p)
		if err := p.waitFor(ctx, harness.Listening(s.addrs[i])); err != nil {
			return err
		}
	}
	return nil
}

// await connects, and waits until a stream can be placed on all servers.
func (s *natsServer) await(ctx context.Context) error {
	for range sharedClients {
		js, err := s.connect()
		if err != nil {
			return err
		}
		s.clients = append(s.clients, js)
	}
	return s.processes[0].waitFor(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second) // without a leader, nobody answers
		defer cancel()
		q, err := s.Queue(ctx, "probe", true)
		if err != nil {
			return err
		}
		return q.Close(ctx)
	})
}

// connect gives a client all addresses. Each begins with the next one, which spreads them more evenly than chance would.
func (s *natsServer) connect() (jetstream.JetStream, error) {
	options := []nats.Option{nats.NoReconnect(), nats.DontRandomize(), nats.Timeout(startTimeout)}
	if s.cert != nil {
		options = append(options, nats.Secure(s.cert.client()))
	}
	first := int(s.dialled.Add(1)) % len(s.addrs)
	if s.leader > 0 {
		first = s.leader - 1
	}
	c, err := nats.Connect(strings.Join(slices.Concat(s.addrs[first:], s.addrs[:first]), ","), options...)
	if err != nil {
		return nil, err
	}
	return jetstream.New(c)
}

func (s *natsServer) Version() string { return s.version }

func (s *natsServer) Stop() error {
	for _, js := range s.clients {
		js.Conn().Close()
	}
	return s.kill()
}
