//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/mutant"
)

// builder builds the program under test out of a source tree, which it never changes: what is
// different goes into an overlay of `go build`.
type builder struct {
	source string            // the root of the module
	dir    string            // where it puts what it makes
	built  map[string]string // by name
}

// asItIs is the name of the program without edits.
const asItIs = "as-it-is"

// build returns the program with some edits. Steered says that its clock and disk can be set wrong.
func (b *builder) build(steered bool, name string, edits ...mutant.Edit) (program string, err error) {
	if steered {
		name += "-steered"
	}
	if program = b.built[name]; program != "" {
		return program, nil
	}
	files := map[string]string{}
	if steered {
		if edits, err = steering(files, edits); err != nil {
			return "", err
		}
	}
	if err := mutant.Apply(files, edits...); err != nil {
		return "", err
	}
	// Even without edits it is not the harness's shared program, which may be built again during a run of hours.
	program = filepath.Join(b.dir, "switchyard-"+name)
	if err := harness.BuildVariant(context.Background(), b.source, program, files, harness.Server); err != nil {
		return "", fmt.Errorf("building the program %s: %w", name, err)
	}
	b.built[name] = program
	return program, nil
}

// buildTests returns the test program of a package, with some edits.
func (b *builder) buildTests(ctx context.Context, pkg, name string, edits ...mutant.Edit) (program string, err error) {
	files := map[string]string{}
	if err := mutant.Apply(files, edits...); err != nil {
		return "", err
	}
	program = filepath.Join(b.dir, name+".test")
	overlay := program + ".json"
	if err := writeOverlay(overlay, files); err != nil {
		return "", err
	}
	cmd := harness.Command(ctx, "go", "test", "-c", "-vet=off", "-ldflags=-w", "-overlay", overlay, "-o", program, "./"+pkg)
	cmd.Dir = b.source
	// Without PWD, go resolves symbolic links, and the paths of the overlay match nothing.
	cmd.Env = append(cmd.Env, "PWD="+b.source)
	_, err = harness.Output(cmd)
	return program, err
}

// writeOverlay writes the file for go's flag -overlay, and the texts beside it.
func writeOverlay(overlay string, texts map[string]string) error {
	replace := map[string]string{}
	for file, text := range texts {
		edited := fmt.Sprint(overlay, ".", len(replace))
		if err := os.WriteFile(edited, []byte(text), 0o600); err != nil {
			return err
		}
		replace[file] = edited
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return err
	}
	return os.WriteFile(overlay, list, 0o600)
}
