package testenv

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const prefix = "SWITCHYARD_"

// Environ is os.Environ without the variables of Switchyard.
func Environ() []string {
	return slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, prefix) })
}

// Isolated wraps a testing.M.
type Isolated struct{ M interface{ Run() int } }

// Run runs the tests without the user's variables and profiles, and returns the exit code.
func (i Isolated) Run() int {
	dir, err := os.MkdirTemp("", "switchyard-profiles")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, prefix) {
			os.Unsetenv(name)
		}
	}
	os.Setenv("SWITCHYARD_PROFILES_FILE", filepath.Join(dir, "profiles.yaml"))
	return i.M.Run()
}
