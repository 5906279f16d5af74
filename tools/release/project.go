package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// project is the files of an SDK or the chart, named relative to its directory. They get the release's version here,
// so the checkout stays as it is.
type project []entry

// readProject reads the files that git tracks in dir, and sets fields of the manifest among them.
func readProject(dir, manifest string, fields map[string]string) (project, error) {
	names, err := git("-C", dir, "ls-files", "-z")
	if err != nil {
		return nil, err
	}
	p := project{{name: "LICENSE", mode: 0o644, path: "LICENSE"}}
	for name := range strings.SplitSeq(strings.TrimSuffix(names, "\x00"), "\x00") {
		if name != manifest {
			p = append(p, entry{name: name, mode: 0o644, path: dir + "/" + name})
		}
	}
	data, err := os.ReadFile(dir + "/" + manifest)
	if err != nil {
		return nil, err
	}
	for field, value := range fields {
		// The pattern fits JSON, TOML and YAML.
		found := regexp.MustCompile(`(?m)^ *"?`+field+`"? ?[:=] ([^,\s]+)`).FindAllSubmatchIndex(data, -1)
		if len(found) != 1 {
			return nil, fmt.Errorf("%s/%s must have one field %s, and has %d", dir, manifest, field, len(found))
		}
		data = slices.Replace(data, found[0][2], found[0][3], fmt.Appendf(nil, "%q", value)...)
	}
	return append(p, entry{name: manifest, mode: 0o644, data: data}), nil
}

// save writes the files into dir.
func (p project) save(dir string) error {
	for _, e := range p {
		data, err := e.content()
		if err != nil {
			return err
		}
		path := filepath.Join(dir, e.name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(path, data, 0o644); err != nil {
			return err
		}
	}
	return nil
}
