package harness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// Command is exec.CommandContext without the user's SWITCHYARD_ variables and profiles. Append to its Env to set some.
func Command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	if path, err := filepath.Abs(cmd.Path); err == nil {
		cmd.Path = path // A relative one would change its meaning with cmd.Dir.
	}
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "SWITCHYARD_") })
	cmd.Env = append(cmd.Env, "SWITCHYARD_PROFILES_FILE="+filepath.Join(os.DevNull, "none"))
	return cmd
}

// Output runs a command, and returns its standard output without the space around it. An error has all that it printed.
func Output(cmd *exec.Cmd) (string, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s%s", title(cmd), err, out, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(out)), err
}

func title(cmd *exec.Cmd) string {
	return strings.Join(append([]string{filepath.Base(cmd.Path)}, cmd.Args[1:]...), " ")
}
