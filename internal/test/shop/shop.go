package shop

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
)

// A Cluster is what the shop needs to know about Switchyard.
type Cluster struct {
	// Program runs the relay and push.
	Program   string
	Addresses []string
	CA        string
	Operate   Operator
	// Released says that Program is of an earlier release, which cannot read its key from a file.
	Released bool
}

// A Shop is the running application, set up as examples/shop/start.sh does it.
type Shop struct {
	// URL leads to nginx.
	URL      string
	Database *pgtest.Server
	// Web serves customers, and Endpoint the tasks that Push sends. Both are behind nginx.
	Web, Endpoint, Worker, Relay, Push *Part

	standby  *pgtest.Server // nil if there is none
	code     Code
	cluster  Cluster
	dir      string
	parts    []*Part // in the order in which they start
	apiKeys  []APIKey
	releases []func()
}

// Options say what a shop has beyond the usual.
type Options struct {
	// Standby is for SwitchOver.
	Standby bool
	// Encryption is for RotateKey.
	Encryption bool
}

// Start starts a shop whose logs are in dir. The caller must close it.
func Start(ctx context.Context, code Code, cluster Cluster, dir string, opts Options) (*Shop, error) {
	s := &Shop{code: code, cluster: cluster, dir: dir}
	if err := s.start(ctx, opts); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *Shop) start(ctx context.Context, opts Options) error {
	if err := s.createDatabase(opts.Standby); err != nil {
		return err
	}
	if _, err := s.cluster.Operate("queue", "create", "accounts", "--ordered"); err != nil {
		return err
	}
	s.Web = s.addPart("web", s.code.web...)
	s.Endpoint = s.addPart("endpoint", s.code.web...)
	if err := s.addNginx(); err != nil {
		return err
	}
	s.Worker = s.addPart("worker", s.code.worker...)
	s.Relay = s.addPart("relay", s.cluster.Program, "outbox", "relay")
	s.Push = s.addPart("push", s.cluster.Program, "work", "invoices", "--url", s.URL+"/tasks/invoice", "--concurrency", "8", "--task-timeout", "20s")
	if err := s.giveCredentials(); err != nil {
		return err
	}
	if opts.Encryption {
		if err := s.giveKey(); err != nil {
			return err
		}
	}
	for _, p := range s.parts {
		if err := p.Start(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (s *Shop) addPart(name string, line ...string) *Part {
	p := &Part{Name: name, line: line, dir: s.code.dir, log: filepath.Join(s.dir, name+".log")}
	s.parts = append(s.parts, p)
	return p
}

// addNginx also chooses the ports of the parts behind it.
func (s *Shop) addNginx() error {
	program, err := Nginx()
	if err != nil {
		return err
	}
	config, err := s.code.shared("nginx.conf")
	if err != nil {
		return err
	}
	// As one process, it ends with this one even if that is killed.
	nginx := s.addPart("nginx", program, "-p", s.dir, "-c", "nginx.conf", "-e", "stderr", "-g", "master_process off;")
	for name, p := range map[string]*Part{"@PORT@": nginx, "@WEB_PORT@": s.Web, "@PUSH_PORT@": s.Endpoint} {
		addr, release, err := ports.Reserve()
		if err != nil {
			return err
		}
		s.releases = append(s.releases, release)
		_, port, _ := strings.Cut(addr, ":")
		p.addr = addr
		p.env = append(p.env, "PORT="+port)
		config = strings.ReplaceAll(config, name, port)
	}
	s.URL = "http://" + nginx.addr
	return os.WriteFile(filepath.Join(s.dir, "nginx.conf"), []byte(config), 0o600)
}

// Nginx finds that program, which Debian keeps off an ordinary user's PATH.
func Nginx() (string, error) {
	for _, place := range []string{"nginx", "/usr/sbin/nginx"} {
		if program, err := exec.LookPath(place); err == nil {
			return program, nil
		}
	}
	return "", errors.New("nginx is not installed")
}

// giveCredentials gives each part a key with only the rights that the manual asks for.
func (s *Shop) giveCredentials() error {
	secret := "whsec_" + base64.StdEncoding.EncodeToString([]byte(rand.Text()))
	rights := map[*Part]string{
		s.Web:      "add,read,payloads",
		s.Endpoint: "add,read,payloads",
		s.Worker:   "work,add,read,payloads",
		s.Relay:    "add",
		s.Push:     "work",
	}
	for _, p := range []*Part{s.Web, s.Endpoint, s.Worker, s.Relay, s.Push} {
		key := APIKey{Name: "shop-" + p.Name, Rights: rights[p], File: filepath.Join(s.dir, p.Name+".key")}
		if err := key.Issue(s.cluster.Operate); err != nil {
			return err
		}
		s.apiKeys = append(s.apiKeys, key)
		p.env = append(p.env,
			"SWITCHYARD_ADDRESS="+strings.Join(s.cluster.Addresses, ","),
			"SWITCHYARD_CA="+s.cluster.CA,
			"SWITCHYARD_API_KEY_FILE="+key.File,
			"SWITCHYARD_PUSH_SECRET="+secret,
			"SWITCHYARD_OUTBOX_URL="+s.outboxURL(),
			"DATABASE_URL="+s.Database.URL())
		if s.cluster.Released && p.line[0] == s.cluster.Program {
			text, err := os.ReadFile(key.File)
			if err != nil {
				return err
			}
			p.env = append(p.env, "SWITCHYARD_API_KEY="+string(text))
		}
	}
	return nil
}

// Check returns an error if a part does not run.
func (s *Shop) Check() (err error) {
	for _, p := range s.parts {
		err = errors.Join(err, p.check())
	}
	return err
}

// Close kills all parts, and deletes the database.
func (s *Shop) Close() {
	for _, p := range slices.Backward(s.parts) {
		p.process.Kill()
	}
	for _, release := range s.releases {
		release()
	}
}
