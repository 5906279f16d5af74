package clustercmd

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// nodeChanges is what an operator has to do on nodes that exist. Their configuration files may have been edited, so
// settings are listed and never written.
type nodeChanges struct {
	// Files has an archive or a directory for each node that gets new files.
	Files    []string       `json:"files"`
	Settings map[string]any `json:"settings"`
	Restart  bool           `json:"restart"`
}

func noChanges() nodeChanges { return nodeChanges{Files: []string{}, Settings: map[string]any{}} }

func (l *layout) save() error { return l.replace(layoutFile, string(l.encode())) }

// replace writes a file of the layout's directory.
func (l *layout) replace(name, content string) error {
	return cli.WriteWhole(filepath.Join(l.dir, name), content, 0o600)
}

// writeChanges writes files for some nodes into a new directory, and returns the entry of each.
func (l *layout) writeChanges(name string, nodes []node, makeFiles func(node) (files, error)) ([]string, error) {
	all, err := l.forEach(nodes, makeFiles)
	if err != nil {
		return nil, err
	}
	first := filepath.Join(l.dir, name+"-"+time.Now().UTC().Format("20060102-150405"))
	out := first
	for i := 2; exists(out); i++ {
		out = first + "-" + strconv.Itoa(i)
	}
	return cli.Map(nodes, func(n node) string { return filepath.Join(out, l.entry(n)) }), all.createDir(out, func() error { return nil })
}

// printNewAddress tells the operator to pass a changed list of nodes on.
func printNewAddress(w io.Writer, address string) {
	fmt.Fprintf(w, "The address for clients, relays and backups is now:\n\n  %s\n\n", address)
	fmt.Fprintf(w, "For a profile, run:\n\n  switchyard profile set-address NAME %s\n", text.ShellWord(address))
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// printInstall prints the commands that copy the results of writeChanges to their nodes.
func (l *layout) printInstall(w io.Writer, nodes []node, entries []string) {
	for i, n := range nodes {
		switch from, to := text.ShellWord(entries[i]), text.ShellWord(l.path(n, "")); {
		case l.Package:
			fmt.Fprintf(w, "  ssh root@%s tar -xC %s < %s\n", n.Host, to, from)
		case n.exposed():
			fmt.Fprintf(w, "  scp %s/* %s\n", from, text.ShellWord(strings.TrimSuffix(n.plus(0), strconv.Itoa(n.Port))+l.path(n, "")))
		default:
			fmt.Fprintf(w, "  cp %s/* %s\n", from, to)
		}
	}
}

// flatten returns the settings of a configuration by their full names.
func flatten(config map[string]any) map[string]any {
	flat := map[string]any{}
	for name, value := range config {
		section, ok := value.(map[string]any)
		if !ok {
			flat[name] = value
		}
		for inner, value := range section {
			flat[name+"."+inner] = value
		}
	}
	return flat
}

// printSettings prints settings with their full names as a file has them.
func printSettings(w io.Writer, settings map[string]any) {
	config := map[string]any{}
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		outer, inner, nested := strings.Cut(name, ".")
		if !nested {
			config[name] = settings[name]
			continue
		}
		if config[outer] == nil {
			config[outer] = map[string]any{}
		}
		config[outer].(map[string]any)[inner] = settings[name]
	}
	data, _ := yaml.Marshal(config) // It has only strings and lists of them.
	for line := range bytes.Lines(data) {
		fmt.Fprintf(w, "  %s", line)
	}
}
