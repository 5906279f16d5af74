package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
)

// pythonTag matches the tags that mean the same in Python, which rejects v1.2.3-next and sorts v1.2.3-1 after v1.2.3.
var pythonTag = regexp.MustCompile(`^(v[\d.]+(-(alpha|beta|rc)\.?\d+)?)?$`)

// sdks writes the npm package and the wheels. A server's wheel has the same program as the platform's archive.
func (r *release) sdks(platforms []platform) error {
	wheel := []string{cmp.Or(os.Getenv("PYTHON"), "python3"), "-m", "pip", "wheel", "--quiet", "--disable-pip-version-check", "--no-deps", "."}
	if err := r.pack("sdk/python", "pyproject.toml", "*.whl", nil, wheel); err != nil {
		return err
	}
	for _, p := range platforms {
		if p.os == "windows" { // A server cannot store data there.
			continue
		}
		program, err := r.compile(p)
		if err != nil {
			return err
		}
		env := []string{"GOOS=" + p.os, "GOARCH=" + p.arch, "WHEEL_PROGRAM=" + program}
		if err := r.pack("sdk/python-server", "pyproject.toml", "*.whl", env, wheel); err != nil {
			return err
		}
	}
	return r.pack("sdk/typescript", "package.json", "*.tgz", []string{"npm_config_loglevel=error"},
		[]string{"npm", "ci", "--include=dev", "--ignore-scripts", "--no-audit", "--no-fund"},
		[]string{"npm", "pack", "--ignore-scripts=false"})
}

// pack runs commands in a copy of a project that has the release's version, and releases the file that matches result.
func (r *release) pack(source, manifest, result string, env []string, commands ...[]string) error {
	fmt.Println("== packing", source)
	files, err := readProject(source, manifest, map[string]string{"version": r.version()})
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(r.work, "project-")
	if err != nil {
		return err
	}
	if err := files.save(dir); err != nil {
		return err
	}
	for _, args := range commands {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Dir = dir
		cmd.Env = append(cmd.Environ(), env...)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("pack %s: %s: %w\n%s", source, cmd, err, out)
		}
	}
	built, _ := filepath.Glob(filepath.Join(dir, result)) // the patterns are right
	if len(built) != 1 {
		return fmt.Errorf("pack %s: %d files match %s", source, len(built), result)
	}
	data, err := os.ReadFile(built[0])
	if err != nil {
		return err
	}
	return r.write(filepath.Base(built[0]), func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}
