package oldclients

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
)

// The scripts also run against the release's own server. That shows that they expect what the
// release did, and that each exception is a real difference.
func TestCommandLine_worksAsWithItsOwnServer(t *testing.T) {
	forEachRelease(t, func(t *testing.T, commit string) {
		client, err := releases.Program(t.Context(), commit)
		require.NoError(t, err)
		t.Run("own", func(t *testing.T) { runScripts(t, commit, client, commit, client) })
		t.Run("current", func(t *testing.T) { runScripts(t, commit, client, "current", harness.Program(t)) })
	})
}

// What passes with the releases' command lines is what users' scripts can rely on.
func TestCommandLine_currentOneRunsTheSameScripts(t *testing.T) {
	skipUnlessEnabled(t)
	runScripts(t, "current", harness.Program(t), "current", harness.Program(t))
}

// runScripts runs the scripts of testdata. In them, switchyard is the client and $SERVER the server.
// The conditions [client:VERSION] and [server:VERSION] take a commit or "current".
func runScripts(t *testing.T, clientVersion, client, serverVersion, server string) {
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata",
		RequireExplicitExec: true,
		Setup: func(env *testscript.Env) error {
			env.Setenv("PATH", filepath.Dir(client)+string(os.PathListSeparator)+env.Getenv("PATH"))
			env.Setenv("SERVER", server)
			return nil
		},
		Condition: func(condition string) (bool, error) {
			side, version, _ := strings.Cut(condition, ":")
			actual, ok := map[string]string{"client": clientVersion, "server": serverVersion}[side]
			if !ok || version != "current" && !slices.Contains(releases.Commits(), version) {
				return false, fmt.Errorf("unknown condition %q", condition)
			}
			return actual == version, nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits":  command(2, "exits CODE PROGRAM ARGS...", cmdExits),
			"until":  command(2, "until PATTERN PROGRAM ARGS...", cmdUntil),
			"found":  command(3, "found NAME FILE PATTERN", cmdFound),
			"json":   command(1, "json PATH[=VALUE]...", cmdJSON),
			"listed": command(1, "listed TEXT", func(ts *testscript.TestScript, args []string) { ts.Check(checkListed(args[0])) }),
		},
	})
}

// command makes a command that cannot be negated and needs some arguments.
func command(least int, usage string, do func(*testscript.TestScript, []string)) func(*testscript.TestScript, bool, []string) {
	return func(ts *testscript.TestScript, neg bool, args []string) {
		if neg || len(args) < least {
			ts.Fatalf("usage: %s", usage)
		}
		do(ts, args)
	}
}

// cmdExits runs a program that must end with the exit code.
func cmdExits(ts *testscript.TestScript, args []string) {
	err := ts.Exec(args[1], args[2:]...)
	code := 0
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		code = exit.ExitCode()
	} else {
		ts.Check(err)
	}
	if strconv.Itoa(code) != args[0] {
		ts.Fatalf("the exit code is %d, not %s", code, args[0])
	}
}

// cmdUntil runs a program until it succeeds and its output matches.
func cmdUntil(ts *testscript.TestScript, args []string) {
	pattern, err := regexp.Compile("(?m)" + args[0])
	ts.Check(err)
	ts.Check(await.Poll(context.Background(), await.Limit, time.Second, func() error {
		err := ts.Exec(args[1], args[2:]...)
		if err == nil && !pattern.MatchString(ts.ReadFile("stdout")) {
			return fmt.Errorf("no output matched %s", args[0])
		}
		return err
	}))
}

// cmdFound waits until a file matches, and sets a variable to the pattern's first group.
func cmdFound(ts *testscript.TestScript, args []string) {
	pattern, err := regexp.Compile(args[2])
	ts.Check(err)
	ts.Check(await.Poll(context.Background(), await.Limit, 100*time.Millisecond, func() error {
		text, err := os.ReadFile(ts.MkAbs(args[1]))
		match := pattern.FindSubmatch(text)
		if match == nil {
			return errors.Join(err, fmt.Errorf("nothing in %s matched %s:\n%s", args[1], args[2], text))
		}
		ts.Setenv(args[0], string(match[1]))
		return nil
	}))
}

// cmdJSON checks that the last document of stdout has fields, such as counts.ready or 0.name=mail.
func cmdJSON(ts *testscript.TestScript, args []string) {
	var document any
	for d := json.NewDecoder(strings.NewReader(ts.ReadFile("stdout"))); d.More(); {
		document = nil
		ts.Check(d.Decode(&document))
	}
	for _, arg := range args {
		path, want, compare := strings.Cut(arg, "=")
		switch got := lookUp(document, path); {
		case got == nil:
			ts.Fatalf("there is no field %s", path)
		case compare && fmt.Sprint(got) != want:
			ts.Fatalf("%s is %v, not %s", path, got, want)
		}
	}
}

// lookUp returns the value at a path of names and indexes, or nil.
func lookUp(value any, path string) any {
	for step := range strings.SplitSeq(path, ".") {
		list, _ := value.([]any)
		if i, err := strconv.Atoi(step); err == nil && i >= 0 && i < len(list) {
			value = list[i]
			continue
		}
		object, _ := value.(map[string]any)
		value = object[step]
	}
	return value
}
