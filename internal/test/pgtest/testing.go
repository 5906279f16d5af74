package pgtest

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// New starts a server that lasts until the test ends, as do its standbys and poolers.
func New(t testing.TB, settings ...string) *Server {
	t.Helper()
	tier.Declare(t, tier.CI)
	s, err := Start("", settings...)
	check(t, err)
	t.Cleanup(s.Close)
	return s
}

// NewPooler starts a pooler that lasts until the test ends.
func NewPooler(t testing.TB, s *Server) *Pooler {
	t.Helper()
	shared.Lock() // Parallel tests may ask for poolers of the shared server.
	defer shared.Unlock()
	p, err := s.Pooler("")
	check(t, err)
	t.Cleanup(p.Close)
	return p
}

func check(t testing.TB, err error) {
	t.Helper()
	if errors.Is(err, ErrMissing) {
		tier.Missing(t, err)
	} else if err != nil {
		t.Fatal(err)
	}
}

var shared struct {
	sync.Mutex
	inMain bool
	server *Server
}

// Main runs the tests of a package that uses Shared, and returns their exit code. Call it from TestMain.
func Main(m interface{ Run() int }) int {
	shared.inMain = true
	defer func() {
		if shared.server != nil {
			shared.server.Close()
		}
	}()
	return m.Run()
}

// Shared returns the server of this test binary, which starts at the first call. Tests must not stop or change it.
func Shared(t testing.TB) *Server {
	t.Helper()
	tier.Declare(t, tier.CI)
	shared.Lock()
	defer shared.Unlock()
	if !shared.inMain {
		t.Fatal("pgtest.Shared needs a TestMain that calls pgtest.Main")
	}
	if shared.server == nil {
		var err error
		shared.server, err = Start("")
		check(t, err)
	}
	return shared.server
}

var schemas atomic.Int64

// Schema returns a name that no other call in this process returns. It does not create the schema.
func Schema(testing.TB) string { return fmt.Sprint("test_", schemas.Add(1)) }
