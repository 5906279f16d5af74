package leaks

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/switchyard-dev/switchyard/internal/cluster/backup/archive"
)

// Check returns an error if data has one of the markers, also in base64. It also does so if data has no envelope, since the search
// then proves nothing.
func Check(place string, data []byte, markers ...string) error {
	for _, marker := range markers {
		for _, form := range formsOf(marker) {
			if i := bytes.Index(data, []byte(form)); i >= 0 {
				return fmt.Errorf("%q can be read in %s: %q", marker, place, data[max(0, i-100):min(len(data), i+100)])
			}
		}
	}
	if !bytes.Contains(data, []byte("$switchyard")) {
		return fmt.Errorf("there is no envelope in %s", place)
	}
	return nil
}

// formsOf returns a marker, and its base64 at each of the three alignments.
func formsOf(marker string) []string {
	forms := []string{marker}
	for skip := range 3 {
		rest := marker[skip:]
		forms = append(forms, base64.StdEncoding.EncodeToString([]byte(rest[:len(rest)/3*3])))
	}
	return forms
}

// Files returns the content of files, and of all files below directories.
func Files(paths ...string) (all []byte, err error) {
	for _, root := range paths {
		err = errors.Join(err, filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() {
				var data []byte
				data, err = os.ReadFile(path)
				all = append(all, bytes.TrimRight(data, "\x00")...) // Log segments are filled with zeros.
			}
			if errors.Is(err, fs.ErrNotExist) { // A running server removes files.
				return nil
			}
			return err
		}))
	}
	return all, err
}

// Backups returns the rows of the backups in a directory, uncompressed.
func Backups(ctx context.Context, dir string) (all []byte, _ error) {
	location, err := archive.Locate(dir, os.Getenv, func(string) {})
	if err != nil {
		return nil, err
	}
	a := &archive.Archive{Location: location}
	entries, err := a.List(ctx)
	for _, entry := range entries {
		if entry.Err != nil {
			return nil, entry.Err
		}
		err = errors.Join(err, a.Read(ctx, entry.Manifest, func(records []byte) error {
			all = append(all, records...)
			return nil
		}))
	}
	return all, err
}
