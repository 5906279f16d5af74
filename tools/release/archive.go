package main

import (
	"archive/tar"
	"archive/zip"
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// entry is a file in an archive, or a directory if its name ends with a slash.
type entry struct {
	name  string
	mode  int64
	owner int
	// The content is the file at path, or else data.
	path string
	data []byte
}

func (e entry) content() ([]byte, error) {
	if e.path == "" {
		return e.data, nil
	}
	return os.ReadFile(e.path)
}

// manual returns the paths of the licence and the documentation.
func manual() []string {
	pages, _ := filepath.Glob("docs/*.md") // the pattern is right
	nested, _ := filepath.Glob("docs/*/*.md")
	pictures, _ := filepath.Glob("docs/img/[^.]*")
	return slices.Concat([]string{"LICENSE", "README.md", "CHANGELOG.md"}, pages, nested, pictures)
}

// archive writes a directory with the program, its completions and the manual.
func (r *release) archive(base string, p platform, program string, completions map[string]string) error {
	entries := []entry{{name: base + "/" + filepath.Base(program), mode: 0o755, path: program}}
	for _, path := range slices.Sorted(maps.Values(completions)) {
		entries = append(entries, entry{name: base + "/completions/" + filepath.Base(path), mode: 0o644, path: path})
	}
	for _, path := range manual() {
		entries = append(entries, entry{name: base + "/" + filepath.ToSlash(path), mode: 0o644, path: path})
	}
	if p.os == "windows" {
		return r.write(base+".zip", func(w io.Writer) error { return r.zip(w, entries) })
	}
	return r.tarball(base+".tar.gz", entries)
}

func (r *release) tarball(name string, entries []entry) error {
	return r.write(name, func(w io.Writer) error {
		z := gzip.NewWriter(w)
		return errors.Join(r.tar(z, entries), z.Close())
	})
}

func (r *release) tar(w io.Writer, entries []entry) error {
	t := tar.NewWriter(w)
	for _, e := range entries {
		data, err := e.content()
		if err != nil {
			return err
		}
		h := &tar.Header{Typeflag: tar.TypeReg, Name: e.name, Mode: e.mode, Uid: e.owner, Gid: e.owner, Size: int64(len(data)), ModTime: r.time}
		if strings.HasSuffix(e.name, "/") {
			h.Typeflag = tar.TypeDir
		}
		if err := t.WriteHeader(h); err != nil {
			return err
		}
		if _, err := t.Write(data); err != nil {
			return err
		}
	}
	return t.Close()
}

func (r *release) zip(w io.Writer, entries []entry) error {
	z := zip.NewWriter(w)
	for _, e := range entries {
		data, err := e.content()
		if err != nil {
			return err
		}
		h := &zip.FileHeader{Name: e.name, Method: zip.Deflate, Modified: r.time}
		h.SetMode(fs.FileMode(e.mode))
		f, err := z.CreateHeader(h)
		if err != nil {
			return err
		}
		if _, err := f.Write(data); err != nil {
			return err
		}
	}
	return z.Close()
}
