package shop

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

// Languages are the directories of examples/shop.
var Languages = []string{"django", "typescript", "go"}

// Code is the shop in one language, ready to run.
type Code struct {
	Language    string
	dir         string
	web, worker []string
}

// Load returns the shop in a language. It builds the one in Go, and `make shop-programs` prepares the others.
func Load(language string) (Code, error) {
	root, err := harness.Root()
	if err != nil {
		return Code{}, err
	}
	c := Code{Language: language, dir: filepath.Join(root, "examples", "shop", language)}
	var needed string
	switch language {
	case "django":
		needed = filepath.Join(root, "sdk", "python", ".venv", "bin", "python")
		c.web = []string{needed, "-m", "gunicorn"}
		c.worker = []string{needed, "manage.py", "switchyard_work"}
	case "typescript":
		needed = filepath.Join(c.dir, "dist", "web.js")
		c.web = []string{"node", needed}
		c.worker = []string{"node", "dist/worker.js"}
	case "go":
		needed = filepath.Join(root, "bin", "test", "shop")
		if err := build(root, needed); err != nil {
			return Code{}, err
		}
		c.web = []string{needed, "web"}
		c.worker = []string{needed, "worker"}
	default:
		return Code{}, fmt.Errorf("there is no shop in %q; use %s", language, strings.Join(Languages, ", "))
	}
	if _, err := os.Stat(needed); err != nil {
		return Code{}, fmt.Errorf("run make shop-programs first: %w", err)
	}
	return c, nil
}

// build does not use harness.Build, which would name the program "go" and put it on the PATH of the SDKs' tests.
func build(root, program string) error {
	return harness.BuildVariant(context.Background(), root, program, nil, "./examples/shop/go")
}

// shared returns a file that all languages use.
func (c Code) shared(name string) (string, error) {
	text, err := os.ReadFile(filepath.Join(c.dir, "..", name))
	return string(text), err
}
