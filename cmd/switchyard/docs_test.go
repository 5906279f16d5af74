package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var (
	codeBlock = regexp.MustCompile("(?ms)^ *```.*?^ *```|^ {4}[^\n`]*$")
	codeSpan  = regexp.MustCompile("`([^`]+)`")
	// A command line starts a line, or follows a prompt, a shell operator, a variable or the colon of a suggestion.
	commandStart = regexp.MustCompile(`(?m)(?:^ *|[$|&;:] +|\(|[A-Z]=\S+ +|bin/|\./)switchyard `)
	shellWord    = regexp.MustCompile(`^ ?((?:'[^'\n]*'|"[^"\n]*"|[^\s|&;<>()#'"])+)`)
	commandName  = regexp.MustCompile(`^[a-z][a-z-]*$`)
	flagName     = regexp.MustCompile(`^\[?(--?)([a-z][a-z0-9-]*)`)
)

// commandLines returns the arguments of each switchyard command line in the code of a Markdown page.
func commandLines(page string) (lines [][]string) {
	code := codeBlock.FindAllString(page, -1)
	for _, span := range codeSpan.FindAllStringSubmatch(codeBlock.ReplaceAllString(page, ""), -1) {
		code = append(code, strings.Join(strings.Fields(span[1]), " "))
	}
	all := regexp.MustCompile(` *\\\n *`).ReplaceAllString(strings.Join(code, "\n"), " ")
	for _, start := range commandStart.FindAllStringIndex(all, -1) {
		var words []string
		for rest := all[start[1]:]; shellWord.MatchString(rest); {
			m := shellWord.FindStringSubmatch(rest)
			words, rest = append(words, m[1]), rest[len(m[0]):]
		}
		lines = append(lines, words)
	}
	return lines
}

// resolve returns the command that a line runs, or an error if it has an unknown subcommand or flag.
func resolve(c *cobra.Command, words []string) (*cobra.Command, error) {
	for i := 0; i < len(words) && words[i] != "--"; i++ {
		if m := flagName.FindStringSubmatch(words[i]); m != nil {
			c.InitDefaultHelpFlag()
			var f *pflag.Flag
			if m[1] == "--" {
				f = c.Flag(m[2])
			} else {
				f = c.Flags().ShorthandLookup(m[2][:1])
			}
			if f == nil {
				return c, fmt.Errorf("%s has no flag %s", c.CommandPath(), words[i])
			}
			if f.NoOptDefVal == "" && !strings.Contains(words[i], "=") {
				i++
			}
		} else if c.HasSubCommands() && commandName.MatchString(words[i]) {
			sub, _, _ := c.Find(words[i : i+1])
			if sub == c {
				return c, fmt.Errorf("%s has no command %s", c.CommandPath(), words[i])
			}
			c = sub
		}
	}
	return c, nil
}

func linesOf(t *testing.T, page string) [][]string {
	t.Helper()
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	return commandLines(string(text))
}

func TestDocs_findUnknownCommandsAndFlags(t *testing.T) {
	var problems []string
	for _, words := range commandLines("Run `switchyard queue\nlist -o json` or `switchyard -n a queue lst`.\n" +
		"```\n$ id=$(switchyard add q 'a --b' \\\n  --dely 1s)\nswitchyard work q -- sh -x | jq --raw\n```\n") {
		if _, err := resolve(wholeTree(), words); err != nil {
			problems = append(problems, err.Error())
		}
	}
	require.ElementsMatch(t, []string{"switchyard queue has no command lst", "switchyard add has no flag --dely"}, problems)
}

func TestDocs_showOnlyCommandsAndFlagsThatExist(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	pages, err := filepath.Glob("../../docs/*.md")
	require.NoError(t, err)
	nested, err := filepath.Glob("../../docs/*/*.md")
	require.NoError(t, err)
	require.NotEmpty(t, pages)
	root := wholeTree()
	for _, page := range append(append(pages, nested...), "../../README.md") {
		for _, words := range linesOf(t, page) {
			_, err := resolve(root, words)
			assert.NoError(t, err, "%s: switchyard %s", page, strings.Join(words, " "))
		}
	}
}

func TestDocs_listEveryCommand(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/cli.md")
	require.NoError(t, err)
	// A row of a table names a command, or a group followed by its subcommands.
	listed := map[string]bool{}
	for _, row := range regexp.MustCompile("(?m)^\\| `(switchyard(?: [a-z-]+)+)[^|]*").FindAllStringSubmatch(string(page), -1) {
		c, err := resolve(wholeTree(), strings.Fields(row[1])[1:])
		require.NoError(t, err)
		listed[c.CommandPath()] = true
		for _, span := range codeSpan.FindAllStringSubmatch(row[0], -1)[1:] {
			c, err := resolve(c.Parent(), strings.Fields(span[1]))
			require.NoError(t, err)
			listed[c.CommandPath()] = true
		}
	}
	eachCommand(func(c *cobra.Command, path string, alias bool) {
		if !alias && !c.Hidden && !c.HasSubCommands() && c.Parent().Name() != "completion" {
			assert.True(t, listed[path], "docs/reference/cli.md does not list %q", path)
		}
	})
}

func TestHelp_everyCommandShowsValidExamples(t *testing.T) {
	eachCommand(func(c *cobra.Command, path string, alias bool) {
		if alias || c.Hidden || c.Name() == "help" || strings.HasPrefix(path, "switchyard completion") {
			return
		}
		assert.NotEmpty(t, c.Short, "%s has no summary", path)
		examples := commandLines("```\n" + c.Example + "\n```")
		assert.NotEmpty(t, examples, "%s has no example", path)
		for _, words := range examples {
			_, err := resolve(c.Root(), words)
			assert.NoError(t, err)
		}
	})
}
