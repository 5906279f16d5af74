package leaks

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Find returns the files that have a text, as somebody who had the disk would see them: it reads the compressed tables of the rows
// with their deleted keys and older values. A server may be using the directory.
func Find(dir, text string) (files []string, _ error) {
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		var found bool
		if err == nil && entry.Type().IsRegular() {
			found, err = fileHas(path, []byte(text))
		}
		if found {
			files = append(files, path)
		}
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return fmt.Errorf("%s: %w", path, err)
	})
	return files, err
}

func fileHas(path string, text []byte) (bool, error) {
	data, err := os.ReadFile(path)
	switch {
	case err != nil:
		return false, err
	case bytes.Contains(data, text):
		return true, nil
	case filepath.Ext(path) == ".sst":
		return tableHas(data, text)
	}
	return false, nil
}

// tableHas reports whether a table of Pebble has a text in any key or value. One that is still being written has none.
func tableHas(table, text []byte) (found bool, err error) {
	readable, err := sstable.NewSimpleReadable(vfs.NewMemFile(table))
	if err != nil {
		return false, err
	}
	o := &pebble.Options{}
	o.EnsureDefaults()
	r, err := sstable.NewReader(context.Background(), readable, o.MakeReaderOptions())
	if pebble.IsCorruptionError(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer r.Close()
	rows, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return false, err
	}
	defer rows.Close()
	for row := rows.First(); row != nil; row = rows.Next() {
		value, _, err := row.Value(nil)
		if found = bytes.Contains(row.K.UserKey, text) || bytes.Contains(value, text); found || err != nil {
			return found, err
		}
	}
	return false, rows.Error()
}
