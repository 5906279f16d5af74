package system

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	amqp "github.com/rabbitmq/amqp091-go"
)

// rabbitServer is one node or a cluster.
type rabbitServer struct {
	processes
	epmd    processes
	urls    []string
	cert    *Certificate
	conns   []*amqp.Connection // the shared ones
	dialled atomic.Int64
}

func startRabbitMQ(nodes int) func(context.Context, Env) (Server, error) {
	return func(ctx context.Context, env Env) (Server, error) {
		s := &rabbitServer{cert: env.TLS}
		if err := s.start(ctx, env, nodes); err != nil {
			_ = s.Stop()
			return nil, err
		}
		return s, nil
	}
}

func (s *rabbitServer) start(ctx context.Context, env Env, nodes int) error {
	ports, err := freePorts(2*nodes + 1)
	if err != nil {
		return err
	}
	mapper, err := s.startMapper(env, ports[2*nodes], ports[nodes:2*nodes])
	if err != nil {
		return err
	}
	// One after the other, so that each joins those before it.
	for i := range nodes {
		if err := s.launch(env, i+1, ports[i], ports[nodes+i], mapper); err != nil {
			return err
		}
		err := s.processes[i].waitFor(ctx, func(context.Context) error {
			c, err := amqp.DialTLS(s.urls[i], s.cert.client())
			if err != nil {
				return err
			}
			return c.Close()
		})
		if err != nil {
			return err
		}
	}
	for range sharedClients {
		c, err := s.connect()
		if err != nil {
			return err
		}
		s.conns = append(s.conns, c)
	}
	return nil
}

// startMapper starts Erlang's port mapper, which a node would start as a daemon that outlives it. A node cannot advertise
// another port than its own, so the mapper is behind a relay that puts the network's ports into its answers.
func (s *rabbitServer) startMapper(env Env, port int, nodePorts []int) (relayPort uint16, err error) {
	p, err := startProcess(Env{Dir: env.Dir}, nil, nil,
		filepath.Join(env.Programs.Dir, "conda", "bin", "epmd"), "-address", "127.0.0.1", "-port", fmt.Sprint(port))
	if err != nil {
		return 0, err
	}
	s.epmd = processes{p}
	found := func(addr string) []byte { // how PORT2_RESP begins
		return binary.BigEndian.AppendUint16([]byte{119, 0}, netip.MustParseAddrPort(addr).Port())
	}
	answers := map[string][]byte{}
	for _, port := range nodePorts {
		addr, err := env.Network.join(loopback(port))
		if err != nil {
			return 0, err
		}
		answers[string(found(loopback(port)))] = found(addr)
	}
	var own atomic.Uint32
	addr, err := env.Network.relay(loopback(port), func(to io.Writer, from io.Reader) {
		head := make([]byte, 1024)
		n, _ := from.Read(head) // the copy meets the same error
		copy(head, answers[string(head[:4])])
		if binary.BigEndian.Uint32(head) == uint32(port) { // how NAMES_RESP begins
			binary.BigEndian.PutUint32(head, own.Load())
		}
		_, _ = io.Copy(to, io.MultiReader(bytes.NewReader(head[:n]), from))
	})
	if err != nil {
		return 0, err
	}
	relayPort = netip.MustParseAddrPort(addr).Port()
	own.Store(uint32(relayPort))
	return relayPort, nil
}

func (s *rabbitServer) launch(env Env, number, clientPort, nodePort int, mapperPort uint16) error {
	url := "amqp://guest:guest@" + loopback(clientPort) + "/"
	lines := []string{"log.file.level = error", "log.console = false", "disk_free_limit.absolute = 50MB"}
	for i := 1; i <= number; i++ {
		lines = append(lines, fmt.Sprintf("cluster_formation.classic_config.nodes.%d = n%[1]d@localhost", i))
	}
	if env.TLS == nil {
		lines = append(lines, "listeners.tcp.1 = "+loopback(clientPort))
	} else {
		url = strings.Replace(url, "amqp", "amqps", 1)
		lines = append(lines, "listeners.tcp = none", "listeners.ssl.1 = "+loopback(clientPort), "ssl_options.verify = verify_none",
			"ssl_options.certfile = "+env.TLS.Cert, "ssl_options.keyfile = "+env.TLS.Key)
	}
	terms := "[].\n"
	if env.Durability == Relaxed {
		terms = "[{ra, [{wal_sync_method, none}]}].\n"
	}
	dir, conda := filepath.Join(env.Dir, fmt.Sprint("n", number)), filepath.Join(env.Programs.Dir, "conda")
	config, advanced := filepath.Join(dir, "rabbitmq.conf"), filepath.Join(dir, "advanced.config")
	err := errors.Join(os.Mkdir(dir, 0o755), os.WriteFile(config, []byte(strings.Join(lines, "\n")+"\n"), 0o644), os.WriteFile(advanced, []byte(terms), 0o644))
	if err != nil {
		return err
	}
	p, err := startProcess(env, nil, []string{
		"PATH=" + filepath.Join(conda, "bin") + string(filepath.ListSeparator) + os.Getenv("PATH"),
		"HOME=" + env.Dir, // for a common cookie
		fmt.Sprintf("RABBITMQ_NODENAME=n%d@localhost", number),
		"RABBITMQ_BASE=" + dir,
		"RABBITMQ_MNESIA_BASE=" + filepath.Join(dir, "mnesia"),
		"RABBITMQ_LOG_BASE=" + filepath.Join(dir, "log"),
		"RABBITMQ_CONFIG_FILE=" + config,
		"RABBITMQ_ADVANCED_CONFIG_FILE=" + advanced,
		"RABBITMQ_ENABLED_PLUGINS_FILE=" + filepath.Join(dir, "plugins"),
		"RABBITMQ_CONF_ENV_FILE=" + filepath.Join(dir, "none"),
		"RABBITMQ_PID_FILE=" + filepath.Join(dir, "pid"),
		fmt.Sprint("RABBITMQ_DIST_PORT=", nodePort),
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=+sbwt none +sbwtdcpu none +sbwtdio none -kernel inet_dist_use_interface {127,0,0,1}",
		fmt.Sprint("ERL_EPMD_PORT=", mapperPort),
		"ERL_EPMD_ADDRESS=127.0.0.1",
	}, filepath.Join(conda, "lib", "rabbitmq", "sbin", "rabbitmq-server"))
	if err == nil {
		s.processes, s.urls = append(s.processes, p), append(s.urls, url)
	}
	return err
}

// connect takes the nodes in turn.
func (s *rabbitServer) connect() (*amqp.Connection, error) {
	return amqp.DialTLS(s.urls[int(s.dialled.Add(1))%len(s.urls)], s.cert.client())
}

func (s *rabbitServer) Version() string { return fmt.Sprint(s.conns[0].Properties["version"]) }

// Stop leaves it to the connections to notice that the server is gone.
func (s *rabbitServer) Stop() error { return errors.Join(s.kill(), s.epmd.kill()) }
