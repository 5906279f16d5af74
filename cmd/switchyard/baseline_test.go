package main

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"io"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/subprocess"
	"github.com/switchyard-dev/switchyard/internal/test/baseline"
	"github.com/switchyard-dev/switchyard/internal/test/baseline/source"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var loadProgram = sync.OnceValues(func() (*source.Program, error) { return source.Load(".") })

// parsed returns the source of this package and of those below it.
func parsed(t *testing.T) *source.Package {
	t.Helper()
	tier.Declare(t, tier.NoRace)
	program, err := loadProgram()
	require.NoError(t, err)
	var paths []string
	for path := range program.Listed {
		if strings.HasPrefix(path, source.Module+"/cmd/switchyard") {
			paths = append(paths, path)
		}
	}
	p, err := program.Parse(paths...)
	require.NoError(t, err)
	return p
}

// texts returns the string literals of a package.
func texts(p *source.Package) map[string]bool {
	all := map[string]bool{}
	for e := range p.Info.Types {
		if literal, ok := e.(*ast.BasicLit); ok && literal.Kind == token.STRING {
			text, _ := strconv.Unquote(literal.Value)
			all[text] = true
		}
	}
	return all
}

// wholeTree returns the root command, with the subcommands that cobra adds when it runs.
func wholeTree() *cobra.Command {
	root := newRootCommand(&cli.App{Stdout: io.Discard, Stderr: io.Discard, Getenv: func(string) string { return "" }})
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	return root
}

// eachCommand calls visit for all commands under all their names. alias says that the path has an alias in it.
func eachCommand(visit func(c *cobra.Command, path string, alias bool)) {
	var walk func(c *cobra.Command, parent string, alias bool)
	walk = func(c *cobra.Command, parent string, alias bool) {
		for i, name := range append([]string{c.Name()}, c.Aliases...) {
			visit(c, parent+name, alias || i > 0)
			for _, sub := range c.Commands() {
				walk(sub, parent+name+" ", alias || i > 0)
			}
		}
	}
	walk(wholeTree(), "", false)
}

func describeFlag(path, name string, f *pflag.Flag) []string {
	flag := path + " --" + name
	lines := []string{fmt.Sprintf("%s %s, default %q", flag, f.Value.Type(), f.DefValue)}
	if flag == "switchyard work --concurrency" { // Its default is the number of processors.
		lines[0] = flag + " " + f.Value.Type()
	}
	if f.Shorthand != "" {
		lines = append(lines, flag+" is also -"+f.Shorthand)
	}
	if c, ok := f.Value.(*cli.Choice); ok {
		for _, word := range c.Allowed {
			lines = append(lines, flag+" takes "+word)
		}
	}
	return lines
}

func TestBaseline_commandsAndFlags(t *testing.T) {
	candidates := texts(parsed(t))
	var lines, implied []string
	eachCommand(func(c *cobra.Command, path string, alias bool) {
		lines = append(lines, path)
		own := &lines
		if alias {
			own = &implied
		}
		c.LocalFlags().VisitAll(func(f *pflag.Flag) { *own = append(*own, describeFlag(path, f.Name, f)...) })
		c.PersistentFlags().VisitAll(func(f *pflag.Flag) { *own = append(*own, path+" --"+f.Name+" is inherited") })
		c.InheritedFlags().VisitAll(func(f *pflag.Flag) { implied = append(implied, describeFlag(path, f.Name, f)...) })
		// Other names of a flag are known only to the function that normalizes them.
		for name := range candidates {
			if f := c.Flags().Lookup(name); f != nil && f.Name != name {
				*own = append(*own, describeFlag(path, name, f)...)
			}
		}
	})
	baseline.Check(t, "commands", lines, implied...)
}

func TestBaseline_jsonOutput(t *testing.T) {
	commands, aliases := map[string]any{}, map[string][]string{}
	eachCommand(func(c *cobra.Command, path string, _ bool) {
		if c.RunE != nil && !strings.HasPrefix(path, "switchyard completion") {
			commands[c.CommandPath()] = c.RunE
			aliases[c.CommandPath()] = append(aliases[c.CommandPath()], path)
		}
	})
	lines, err := parsed(t).PrintedJSON(commands, map[string]source.Printer{
		"cmd/switchyard/internal/cli.EncodeJSON":         {},
		"cmd/switchyard/internal/cli.WriteJSONLine":      {Argument: 1},
		"(*cmd/switchyard/internal/cli.App).PrintJSON":   {},
		"(*cmd/switchyard/internal/cli.App).Done":        {},
		"(*cmd/switchyard/internal/cli.ArrayWriter).Add": {Path: "[]"},
	})
	require.NoError(t, err)
	var implied []string
	for _, line := range lines {
		command, field, _ := strings.Cut(line, " .")
		for _, path := range aliases[command] {
			// A field that is always there serves those who expect it only sometimes.
			implied = append(implied, path+" ."+field, path+" ."+field+source.Optional)
		}
	}
	baseline.Check(t, "json", lines, implied...)
}

// The variables of settings are in the baseline of package server.
func TestBaseline_environment(t *testing.T) {
	var lines []string
	newRootCommand(&cli.App{Getenv: func(name string) string {
		lines = append(lines, name+" is read", name+" applies to all commands")
		return ""
	}})
	p := parsed(t)
	for e := range p.Info.Types {
		if call, ok := e.(*ast.CallExpr); ok && strings.HasSuffix(strings.ToLower(types.ExprString(call.Fun)), "getenv") {
			if name := p.Info.Types[call.Args[0]].Value; name != nil {
				lines = append(lines, strings.Trim(name.ExactString(), `"`)+" is read")
			}
		}
	}
	assignment := regexp.MustCompile(`^(?:([A-Z_]+)=(?:%d)?|(SWITCHYARD_[A-Z_]+_))$`)
	for text := range texts(p) {
		if m := assignment.FindStringSubmatch(text); m != nil {
			lines = append(lines, m[1]+m[2]+" is set for the program of a task")
		}
	}
	baseline.Check(t, "environment", lines)
}

func TestBaseline_exitCodes(t *testing.T) {
	lines := []string{fmt.Sprintf("the program of a task asks for a later run with %d", subprocess.TempFailExitCode)}
	for _, o := range parsed(t).Defs {
		if c, ok := o.(*types.Const); ok && strings.HasPrefix(c.Name(), "Exit") {
			lines = append(lines, fmt.Sprintf("exit%s is %v", strings.TrimPrefix(c.Name(), "Exit"), c.Val()))
		}
	}
	for code := range codes.Unauthenticated + 1 {
		lines = append(lines, fmt.Sprintf("gRPC code %v gives %d", code, cli.CodeOf(code)))
	}
	baseline.Check(t, "exit_codes", lines)
}
