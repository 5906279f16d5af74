package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/switchyard-dev/switchyard/internal/base/input"
)

// AsGroup configures a command that has only subcommands. It shows help without arguments, and suggests the nearest
// match for an unknown subcommand.
func AsGroup(c *cobra.Command, subcommands ...*cobra.Command) *cobra.Command {
	c.AddCommand(subcommands...)
	c.Args = cobra.ArbitraryArgs
	// The flags of a misspelt subcommand must not hide the real mistake.
	c.FParseErrWhitelist.UnknownFlags = true
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			return c.Help()
		}
		text := fmt.Sprintf("unknown command %q for %q", args[0], c.CommandPath())
		if meant := relatedCommands(c, args[0]); len(meant) > 0 {
			return Usagef("%s; did you mean %s?", text, strings.Join(meant, " or "))
		}
		var names []string
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() {
				names = append(names, sub.Name())
			}
		}
		if near := Nearest(args[0], names); near != "" {
			return Usagef("%s; did you mean %q?", text, near)
		}
		return UsageOf(c, errors.New(text))
	}
	return c
}

// relatedCommands returns the quoted paths of the commands that a word may mean under parent: those further down that have
// it as their name, and any that have it in SuggestFor.
func relatedCommands(parent *cobra.Command, word string) (paths []string) {
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		for _, sub := range c.Commands() {
			named := sub.Name() == word && c.Parent() == parent
			if sub.IsAvailableCommand() && (named || slices.Contains(sub.SuggestFor, word)) {
				paths = append(paths, fmt.Sprintf("%q", sub.CommandPath()))
			}
			visit(sub)
		}
	}
	visit(parent.Root())
	return paths
}

// flagError describes a flag error and suggests the nearest flag.
func flagError(c *cobra.Command, err error) error {
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		return UsageOf(c, errors.New(valueError(invalid)))
	}
	missing, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok || missing.GetSpecifiedShortnames() != "" {
		return UsageOf(c, err)
	}
	var names []string
	add := func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	}
	c.Flags().VisitAll(add)
	c.InheritedFlags().VisitAll(add)
	text := fmt.Sprintf("unknown flag --%s", missing.GetSpecifiedName())
	if near := Nearest(missing.GetSpecifiedName(), names); near != "" {
		return Usagef("%s; did you mean --%s?", text, near)
	}
	return UsageOf(c, errors.New(text))
}

// valueError describes the values that a flag accepts.
func valueError(err *pflag.InvalidValueError) string {
	if wrong, ok := errors.AsType[*input.Error](err); ok {
		return fmt.Sprintf("--%s %v", err.GetFlag().Name, wrong)
	}
	return fmt.Sprintf("--%s %q: %v", err.GetFlag().Name, err.GetValue(), errors.Unwrap(err))
}

// Nearest returns the closest match for a mistyped name, or "".
func Nearest(s string, names []string) string {
	slices.Sort(names)
	best, bestDistance := "", 1+max(1, len(s)/3)
	for _, n := range names {
		if len(s) >= 2 && strings.HasPrefix(n, s) {
			return n
		}
		if d := editDistance(s, n); d < bestDistance {
			best, bestDistance = n, d
		}
	}
	return best
}

// editDistance counts insertions, deletions, replacements and swaps of
// neighbours that turn a into b.
func editDistance(a, b string) int {
	rows := make([][]int, len(a)+1)
	for i := range rows {
		rows[i] = make([]int, len(b)+1)
		rows[i][0] = i
	}
	for j := range rows[0] {
		rows[0][j] = j
	}
	for i := 1; i <= len(a); i++ {
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			d := min(rows[i-1][j]+1, rows[i][j-1]+1, rows[i-1][j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				d = min(d, rows[i-2][j-2]+1)
			}
			rows[i][j] = d
		}
	}
	return rows[len(a)][len(b)]
}

// ExactArgs requires exactly the named arguments.
func ExactArgs(names ...string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) < len(names) {
			return UsageOf(c, fmt.Errorf("missing argument %s", names[len(args)]))
		}
		if len(args) > len(names) {
			return UsageOf(c, fmt.Errorf("unexpected argument %q", args[len(names)]))
		}
		return nil
	}
}

// OptionalArg requires the named arguments, except for the last one.
func OptionalArg(names ...string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) == len(names)-1 {
			return nil
		}
		return ExactArgs(names...)(c, args)
	}
}

// AtLeast requires the named arguments, and accepts more.
func AtLeast(names ...string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		return ExactArgs(names...)(c, args[:min(len(args), len(names))])
	}
}
