package system

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"runtime"

	"github.com/switchyard-dev/switchyard/bench/internal/load"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

var floorSystem = System{
	Name: Floor, TLS: true, Start: startFloor,
	Settings: "not a queue: it reads, appends to a file that it reuses, syncs once for all who wait, and answers",
}

func startFloor(ctx context.Context, env Env) (Server, error) {
	ports, err := freePorts(1)
	if err != nil {
		return nil, err
	}
	s := &floorServer{addr: loopback(ports[0]), cert: env.TLS}
	args := []string{filepath.Join(env.Programs.Dir, "floor"), "-dir", env.Dir, "-listen", s.addr, fmt.Sprint("-sync=", env.Durability == Fsync)}
	if env.TLS != nil {
		args = append(args, "-cert", env.TLS.Cert, "-key", env.TLS.Key)
	}
	if s.process, err = startProcess(env, nil, nil, args...); err != nil {
		return nil, err
	}
	if err := s.waitFor(ctx, harness.Listening(s.addr)); err != nil {
		_ = s.Stop()
		return nil, err
	}
	return s, nil
}

// floorServer is also its one queue.
type floorServer struct {
	*process
	addr string
	cert *Certificate
}

func (s *floorServer) Version() string { return runtime.Version() }

func (s *floorServer) Stop() error { return s.kill() }

func (s *floorServer) Queue(context.Context, string, bool) (Queue, error) { return s, nil }

func (s *floorServer) Close(context.Context) error { return nil }

func (s *floorServer) Work(context.Context, int, int, func([]byte)) (Workers, error) {
	return nil, errors.New("the floor has no workers")
}

func (s *floorServer) Adder(ctx context.Context) (Adder, error) {
	c, err := dial(ctx, s.addr, s.cert)
	return &floorAdder{Conn: c}, err
}

func (s *floorServer) Remaining(ctx context.Context) (int64, error) {
	c, err := dial(ctx, s.addr, s.cert)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	a := &floorAdder{Conn: c}
	err = a.AddBatch(ctx, nil)
	return int64(binary.BigEndian.Uint64(a.answer[:]) / load.PayloadSize), err
}

type floorAdder struct {
	net.Conn
	message []byte
	answer  [8]byte
}

func (a *floorAdder) Add(ctx context.Context, payload []byte) error {
	return a.AddBatch(ctx, [][]byte{payload})
}

func (a *floorAdder) AddBatch(_ context.Context, payloads [][]byte) error {
	a.message = append(a.message[:0], 0, 0, 0, 0)
	for _, p := range payloads {
		a.message = append(a.message, p...)
	}
	binary.BigEndian.PutUint32(a.message, uint32(len(a.message)-4))
	if _, err := a.Write(a.message); err != nil {
		return err
	}
	_, err := io.ReadFull(a, a.answer[:])
	return err
}
