package conformance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
)

// server is a `switchyard dev` that needs an API key, and can start again at its address.
type server struct {
	*process
	address, key, dir string
	args              []string
	release           func()
}

func startServer(dir string, args ...string) (*server, error) {
	key, err := exec.Command(program, "access", "key", "new").Output()
	if err != nil {
		return nil, fmt.Errorf("making a key: %w", err)
	}
	if err := os.WriteFile(filepath.Join(dir, "key"), key, 0o600); err != nil {
		return nil, err
	}
	s := &server{key: strings.TrimSpace(string(key)), dir: dir, args: args}
	if s.address, s.release, err = ports.Reserve(); err != nil {
		return nil, err
	}
	return s, s.start()
}

func (s *server) start() error {
	ready := filepath.Join(s.dir, "address")
	_ = os.Remove(ready) // It is there only after an earlier start.
	command := append([]string{program, "dev", "--exit-with-parent", "--listen", s.address, "--address-file", ready}, s.args...)
	s.process = newProcess(s.dir, command, "SWITCHYARD_ACCESS_ROOT_KEY_FILE="+filepath.Join(s.dir, "key"))
	if err := s.process.start(); err != nil {
		return err
	}
	return await.Poll(context.Background(), await.Limit, 10*time.Millisecond, func() error {
		if _, err := os.Stat(ready); err != nil {
			return errors.New("the server is not ready: " + s.said())
		}
		return nil
	})
}

func (s *server) close() {
	s.end(os.Kill)
	s.release()
}
