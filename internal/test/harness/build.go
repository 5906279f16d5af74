package harness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// Server is the package of the switchyard program.
const Server = "./cmd/switchyard"

// Root returns the root of the source tree that has the working directory, from any of its modules.
func Root() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, Server)); err == nil {
			return dir, nil
		}
	}
	return "", errors.New("the working directory is outside Switchyard's source tree")
}

// builds has a function for each package, which builds it at its first call.
var builds sync.Map

// Build returns the program of a package of the working tree, such as Server. All processes share it, in bin/test.
func Build(pkg string) (program string, err error) {
	once, _ := builds.LoadOrStore(pkg, sync.OnceValues(func() (string, error) {
		root, err := Root()
		if err != nil {
			return "", err
		}
		return buildShared(root, pkg)
	}))
	return once.(func() (string, error))()
}

// buildShared relies on `go build`, which does not link a program again that is up to date. The lock lets those who ask at
// the same time wait for the first.
func buildShared(root, pkg string) (string, error) {
	program := filepath.Join(root, "bin", "test", path.Base(pkg))
	if err := os.MkdirAll(filepath.Dir(program), 0o755); err != nil {
		return "", err
	}
	unlock, err := lock(program + ".lock")
	if err != nil {
		return "", err
	}
	err = compile(context.Background(), root, "-o", program, pkg)
	unlock()
	if err == nil && testing.Testing() {
		err = statSources(root, pkg)
	}
	return program, err
}

// statSources keeps `go test` from reusing a result after the program has changed. It knows only the packages that a test
// imports, and the files that it looks at.
func statSources(root, pkg string) error {
	const format = `{{if and .Module .Module.Main}}{{println .Dir}}{{println .Module.GoMod}}` +
		`{{range .GoFiles}}{{$.Dir}}/{{println .}}{{end}}{{range .EmbedFiles}}{{$.Dir}}/{{println .}}{{end}}{{end}}`
	files, err := goTool(context.Background(), root, "list", "-buildvcs=false", "-deps", "-f", format, pkg)
	for file := range strings.SplitSeq(files, "\n") {
		_, _ = os.Stat(file)
	}
	return err
}

// BuildVariant builds packages of any source tree as if some files, named by absolute paths, had other texts. It leaves the
// tree as it is. out is a file, or a directory if it ends with a slash. Flags of go build may precede the packages.
func BuildVariant(ctx context.Context, source, out string, texts map[string]string, packages ...string) error {
	dir, err := os.MkdirTemp("", "overlay-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	replace := map[string]string{}
	for file, text := range texts {
		at := filepath.Join(dir, fmt.Sprint(len(replace), "-", filepath.Base(file)))
		if err := os.WriteFile(at, []byte(text), 0o600); err != nil {
			return err
		}
		replace[file] = at
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return err
	}
	overlay := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(overlay, list, 0o600); err != nil {
		return err
	}
	return compile(ctx, source, append([]string{"-overlay", overlay, "-o", out}, packages...)...)
}

// compile leaves out the commit, which needs git, and the tables for debuggers, which slow the linker down.
func compile(ctx context.Context, source string, args ...string) error {
	_, err := goTool(ctx, source, append([]string{"build", "-buildvcs=false", "-ldflags=-w"}, args...)...)
	return err
}

func goTool(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := Command(ctx, "go", args...)
	// Without PWD, go resolves symbolic links in dir, and the paths of an overlay match nothing.
	cmd.Dir = dir
	cmd.Env = append(cmd.Env, "PWD="+dir)
	return Output(cmd)
}
