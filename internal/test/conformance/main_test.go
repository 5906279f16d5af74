package conformance

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strconv"
	"sync"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

var (
	// scratch is a directory that lasts as long as the tests.
	scratch string
	// shared serves all scenarios that leave it running, each in its own namespace.
	shared *harness.Node
)

func TestMain(m *testing.M) {
	// Scenarios mostly wait, so two share a core.
	flag.Parse()
	parallel := flag.Lookup("test.parallel").Value.(flag.Getter)
	_ = parallel.Set(strconv.Itoa(2 * parallel.Get().(int)))
	failed := m.Run() != 0
	if shared != nil {
		shared.Close()
		if failed {
			fmt.Printf("the shared server said:\n%s\n", shared.Log())
		}
	}
	_ = os.RemoveAll(scratch)
}

// setUp builds the programs, finds the languages and starts the shared server.
var setUp = sync.OnceValue(func() error {
	root, err := harness.Root()
	if err != nil {
		return err
	}
	program, err := harness.Build(harness.Server)
	if err != nil {
		return err
	}
	goAdapter, err := harness.Build("./internal/test/conformance/goadapter")
	if err != nil {
		return err
	}
	if scratch, err = os.MkdirTemp("", "conformance"); err != nil {
		return err
	}
	for _, l := range allLanguages(root, goAdapter) {
		if l.command()[0] == "" {
			fmt.Printf("%s is not tested: %s is not set\n", l.name, l.runtime)
		} else {
			languages = append(languages, l)
		}
	}
	if shared, err = harness.NewNode(program, scratch, "dev", "--exit-with-parent", "--memory"); err != nil {
		return err
	}
	if err := shared.RequireKey(context.Background()); err != nil {
		return err
	}
	return shared.Start(context.Background())
})
