package values

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"runtime"
	"strings"
)

// Directory is a Store in the directory of this path, which all producers and
// workers must share.
type Directory string

// Put writes a file, which readers see whole or not at all. It creates the
// directory if necessary.
func (d Directory) Put(_ context.Context, name string, data []byte) error {
	if strings.Contains(string(d), "://") {
		return errors.New("a Directory is a path, not a URL; for S3, see docs/guides/values.md")
	}
	if err := os.MkdirAll(string(d), 0o777); err != nil {
		return err
	}
	root, err := os.OpenRoot(string(d))
	if err != nil {
		return err
	}
	defer root.Close()
	temporary := "." + rand.Text()
	file, err := root.Create(temporary)
	if err != nil {
		return err
	}
	defer root.Remove(temporary)
	_, err = file.Write(data)
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := root.Rename(temporary, name); err != nil {
		return err
	}
	return d.sync()
}

func (d Directory) sync() error {
	if runtime.GOOS == "windows" { // It cannot sync a directory.
		return nil
	}
	dir, err := os.Open(string(d))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// Get reads a file.
func (d Directory) Get(_ context.Context, name string) ([]byte, error) {
	root, err := os.OpenRoot(string(d))
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return root.ReadFile(name)
}
