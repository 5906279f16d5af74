package main

import (
	"io"
	"os"
	"strings"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

func main() {
	os.Exit(run(os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// run executes a command line and returns its exit code.
func run(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	// Files of variables often leave a carriage return or a line break at the end of a value.
	getenv := func(name string) string { return strings.TrimSpace(os.Getenv(name)) }
	a := &cli.App{Stdin: stdin, Stdout: stdout, Stderr: stderr, Getenv: getenv}
	root := newRootCommand(a)
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	return a.Finish(root.Execute())
}
