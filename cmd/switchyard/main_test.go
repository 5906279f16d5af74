package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/testenv"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
)

func TestMain(m *testing.M) {
	testscript.Main(testenv.Isolated{M: m}, map[string]func(){"switchyard": main, "upload-worker": uploadWorker})
}

// waitLimit bounds every wait of a script.
const waitLimit = await.Limit

// TestCommandScripts runs the program as its users do, against real servers.
func TestCommandScripts(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata/script",
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup:               setUpScript,
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits":   cmdExits,
			"await":   cmdAwait,
			"readenv": cmdReadEnv,
			"until":   cmdUntil,
			"flip":    cmdFlip,
			"reserve": cmdReserve,
		},
	})
}

// setUpScript makes the hundreds of short processes cheaper.
func setUpScript(env *testscript.Env) error {
	// By default the race detector waits a second before a program exits.
	env.Setenv("GORACE", "atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	env.Setenv("GOGC", os.Getenv("GOGC"))
	return nil
}

// reserve NAME sets a variable to an address that is the script's own, also while nobody listens there.
func cmdReserve(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: reserve NAME")
	}
	address, release, err := ports.Reserve()
	ts.Check(err)
	ts.Defer(release)
	ts.Setenv(args[0], address)
}

// exits CODE PROGRAM ARGS... runs a program that must end with the exit code.
func cmdExits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE PROGRAM ARGS...")
	}
	err := ts.Exec(args[1], args[2:]...)
	code := 0
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		code = exit.ExitCode()
	} else if err != nil {
		ts.Fatalf("%v", err)
	}
	if strconv.Itoa(code) != args[0] {
		ts.Fatalf("the exit code is %d, not %s", code, args[0])
	}
}

// await FILE waits until a file with something in it exists.
func cmdAwait(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: await FILE")
	}
	for end := time.Now().Add(waitLimit); ; time.Sleep(5 * time.Millisecond) {
		if info, err := os.Stat(ts.MkAbs(args[0])); err == nil && info.Size() > 0 {
			return
		}
		if time.Now().After(end) {
			ts.Fatalf("%s did not come within %v", args[0], waitLimit)
		}
	}
}

// readenv NAME FILE sets a variable to what a file (or stdout) holds.
func cmdReadEnv(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: readenv NAME FILE")
	}
	ts.Setenv(args[0], strings.TrimSpace(ts.ReadFile(args[1])))
}

// until PATTERN PROGRAM ARGS... runs a program until its output matches.
func cmdUntil(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: until PATTERN PROGRAM ARGS...")
	}
	pattern, err := regexp.Compile("(?m)" + args[0])
	ts.Check(err)
	// Every try starts a process, so the pauses grow long.
	ts.Check(await.Poll(context.Background(), waitLimit, time.Second, func() error {
		err := ts.Exec(args[1], args[2:]...)
		if err == nil && !pattern.MatchString(ts.ReadFile("stdout")) {
			return fmt.Errorf("no output matched %s", args[0])
		}
		return err
	}))
}

// flip FILE OFFSET turns one bit of a file over.
func cmdFlip(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: flip FILE OFFSET")
	}
	offset, err := strconv.ParseInt(args[1], 10, 64)
	ts.Check(err)
	f, err := os.OpenFile(ts.MkAbs(args[0]), os.O_RDWR, 0)
	ts.Check(err)
	b := make([]byte, 1)
	_, err = f.ReadAt(b, offset)
	ts.Check(err)
	b[0] ^= 1
	_, err = f.WriteAt(b, offset)
	ts.Check(errors.Join(err, f.Close()))
}

func TestExplain_unreachableServer(t *testing.T) {
	var stderr bytes.Buffer
	code := run([]string{"queue", "list", "--address", "127.0.0.1:1"}, strings.NewReader(""), &bytes.Buffer{}, &stderr)
	require.Equal(t, cli.ExitUnavailable, code)
	require.Equal(t, "switchyard: cannot reach a server at 127.0.0.1:1: connection refused\n", stderr.String())
}

// A suggestion that is written out by hand loses the namespace.
func TestSuggestions_allComeFromTheHelper(t *testing.T) {
	byHand := regexp.MustCompile(`(: |return ")switchyard (add|call|explain|namespace|operation|queue|schedule|task|top|work)\b`)
	files, err := filepath.Glob("internal/*/*.go")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		if !strings.HasSuffix(file, "_test.go") {
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			require.Empty(t, byHand.FindAllString(string(text), -1), "%s must use App.Command", file)
		}
	}
}
