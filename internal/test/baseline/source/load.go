package source

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// Module is the import path of this repository.
const Module = "github.com/switchyard-dev/switchyard"

// Listed is what `go list` says of a package.
type Listed struct {
	ImportPath, Name, Dir, Export string
	GoFiles, Imports              []string
	Module                        struct{ Main bool }
}

// List runs `go list`.
func List(args ...string) ([]Listed, error) {
	var problems bytes.Buffer
	cmd := exec.Command("go", append([]string{"list", "-json=ImportPath,Name,Dir,Export,GoFiles,Imports,Module"}, args...)...)
	cmd.Stderr = &problems
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w: %s", err, &problems)
	}
	var all []Listed
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var l Listed
		if err := d.Decode(&l); err != nil {
			return nil, err
		}
		// `go test` repeats a cached result unless something has changed that the test's own process has looked at.
		if l.Module.Main {
			if _, err := os.ReadDir(l.Dir); err != nil {
				return nil, err
			}
		}
		all = append(all, l)
	}
	return all, nil
}

// Program is some packages and all that they import, as the installed toolchain has just compiled them.
type Program struct {
	types.Importer
	Fset   *token.FileSet
	Listed map[string]Listed // by import path
}

// Load compiles packages, which costs little if they are in the build cache.
func Load(paths ...string) (*Program, error) {
	all, err := List(append([]string{"-export", "-deps"}, paths...)...)
	if err != nil {
		return nil, err
	}
	p := &Program{Fset: token.NewFileSet(), Listed: map[string]Listed{}}
	for _, l := range all {
		p.Listed[l.ImportPath] = l
	}
	p.Importer = importer.ForCompiler(p.Fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(p.Listed[path].Export) })
	return p, nil
}

// Package is the syntax of one or more packages, with its types.
type Package struct {
	*types.Info
	Files []*ast.File

	fset     *token.FileSet
	assigned bindings // of variables, fields and functions, wherever that happens
	calls    []*ast.CallExpr
}

// Parse reads packages of the program as a whole, without their tests.
func (p *Program) Parse(paths ...string) (*Package, error) {
	pkg := &Package{fset: p.Fset, assigned: bindings{}, Info: &types.Info{
		Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{},
	}}
	from := &sourceImporter{program: p, into: pkg, paths: paths, checked: map[string]*types.Package{}}
	for _, path := range paths {
		if _, err := from.Import(path); err != nil {
			return nil, err
		}
	}
	for _, file := range pkg.Files {
		for n := range ast.Preorder(file) {
			pkg.index(n)
		}
	}
	return pkg, nil
}

// sourceImporter reads some packages from source, so that their names lead to their syntax in each other too.
type sourceImporter struct {
	program *Program
	into    *Package
	paths   []string
	checked map[string]*types.Package
}

func (s *sourceImporter) Import(path string) (_ *types.Package, err error) {
	if !slices.Contains(s.paths, path) {
		return s.program.Import(path)
	}
	if s.checked[path] != nil {
		return s.checked[path], nil
	}
	var files []*ast.File
	for _, name := range s.program.Listed[path].GoFiles {
		file, err := parser.ParseFile(s.program.Fset, filepath.Join(s.program.Listed[path].Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	s.into.Files = append(s.into.Files, files...)
	s.checked[path], err = (&types.Config{Importer: s}).Check(path, s.program.Fset, files, s.into.Info)
	return s.checked[path], err
}
