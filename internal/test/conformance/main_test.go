package conformance

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

var (
	// program is the path of the built switchyard program.
	program string
	// shared serves all scenarios that leave it running, each in its own namespace.
	shared *server
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "8") // Scenarios mostly wait. The command line overrides this.
	flag.Parse()
	if err := run(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(m *testing.M) error {
	if testing.Short() {
		m.Run()
		return nil
	}
	root, err := filepath.Abs("../../..")
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "conformance")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if out, err := exec.Command("go", "build", "-o", dir, filepath.Join(root, "cmd", "switchyard"), "./goadapter").CombinedOutput(); err != nil {
		return fmt.Errorf("building the programs: %w\n%s", err, out)
	}
	program = filepath.Join(dir, "switchyard")
	for _, l := range allLanguages(root, dir) {
		if l.command()[0] == "" {
			fmt.Printf("%s is not tested: %s is not set\n", l.name, l.runtime)
		} else {
			languages = append(languages, l)
		}
	}
	if shared, err = startServer(dir, "--memory"); err != nil {
		return err
	}
	defer shared.close()
	if m.Run() != 0 {
		fmt.Printf("the shared server said:\n%s\n", shared.said())
	}
	return nil
}
