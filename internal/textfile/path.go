package textfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// ExpandHome replaces the ~ in "~" and "~/data" by the home directory, as a shell would have done. A path that exists as it is
// written stays as it is, unless it is an empty directory: earlier releases have put data into a directory named ~.
func ExpandHome(path string) (string, error) {
	first, rest, nested := strings.Cut(filepath.ToSlash(path), "/")
	switch {
	case !strings.HasPrefix(first, "~"), first != "~" && !nested, inUse(path):
		return path, nil
	case first != "~":
		return "", fmt.Errorf("%s is not expanded; write the full path", first)
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("cannot expand ~: %w; write the full path", err)
	}
	return filepath.Join(home, rest), nil
}

// inUse is true in doubt, because a server that looks elsewhere would start without its data.
func inUse(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR)
	}
	if !info.IsDir() {
		return true
	}
	entries, err := os.ReadDir(path)
	return err != nil || len(entries) > 0
}
