package textfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
)

// variable matches what a shell, Kubernetes or Windows would have replaced, but not the $ in a name such as "c$" or "a$b".
var variable = regexp.MustCompile(`\$\{[^}]+\}|\$\(\w+\)|\$[A-Z_][A-Z\d_]+\b|(?:^|/)\$[A-Za-z_]\w*|%[A-Z_]{3,}%`)

// Unexpanded reports whether a path begins with ~ or has a variable. A leading "./" says that this is meant.
func Unexpanded(path string) bool {
	return strings.HasPrefix(path, "~") || variable.MatchString(path) && !strings.HasPrefix(path, "./")
}

// ExpandHome replaces a leading ~, $HOME or ${HOME} by the home directory, as a shell would have done, and refuses other
// variables. A path that exists as it is written stays as it is, unless it is an empty directory: earlier releases have put
// data into directories with such names.
func ExpandHome(path string) (string, error) {
	first, rest, nested := strings.Cut(filepath.ToSlash(path), "/")
	atHome := first == "~" || first == "$HOME" || first == "${HOME}"
	ofUser := !atHome && nested && strings.HasPrefix(first, "~")
	switch {
	case !atHome && !ofUser:
		return withoutVariables(path)
	case InUse(path):
		return path, nil
	case ofUser:
		return "", fmt.Errorf("%s is not expanded; write the full path", first)
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("cannot expand %s: %w; write the full path", first, err)
	}
	return withoutVariables(filepath.Join(home, rest))
}

// withoutVariables returns the path, unless using it would create a file or a directory that is named after a variable.
func withoutVariables(path string) (string, error) {
	slashed := filepath.ToSlash(path)
	for _, at := range variable.FindAllStringIndex(slashed, -1) {
		tail, _, _ := strings.Cut(slashed[at[1]:], "/")
		if _, err := os.Stat(path[:at[1]+len(tail)]); missing(err) {
			return "", fmt.Errorf("%s is not expanded, only ~ and $HOME at the start are; write the full path", strings.TrimPrefix(slashed[at[0]:at[1]], "/"))
		}
	}
	return path, nil
}

func missing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// InUse reports whether a path is a file, or a directory that is not empty.
// It is true in doubt, because a server that looks elsewhere would start without its data.
func InUse(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return !missing(err)
	}
	if !info.IsDir() {
		return true
	}
	entries, err := os.ReadDir(path)
	return err != nil || len(entries) > 0
}
