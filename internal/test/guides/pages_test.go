package guides

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

type guide struct{ name, text string }

func root(t *testing.T) string {
	t.Helper()
	dir, err := harness.Root()
	require.NoError(t, err)
	return dir
}

func read(t *testing.T, name string) guide {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root(t), "docs", "guides", name+".md"))
	require.NoError(t, err)
	return guide{name, string(text)}
}

func readAll(t *testing.T) (all []guide) {
	t.Helper()
	pages, err := filepath.Glob(filepath.Join(root(t), "docs", "guides", "*.md"))
	require.NoError(t, err)
	require.NotEmpty(t, pages)
	for _, page := range pages {
		all = append(all, read(t, strings.TrimSuffix(filepath.Base(page), ".md")))
	}
	return all
}

var fenced = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")

func (g guide) blocks(language string) (texts []string) {
	for _, block := range fenced.FindAllStringSubmatch(g.text, -1) {
		if block[1] == language {
			texts = append(texts, block[2])
		}
	}
	return texts
}

// first returns the page's first block in a language. That in "text" is the output of the example.
func (g guide) first(t *testing.T, language string) string {
	t.Helper()
	blocks := g.blocks(language)
	require.NotEmpty(t, blocks, "%s.md has no %s block", g.name, language)
	return blocks[0]
}

// fileName returns the name in the comment on a block's first line.
func fileName(block string) string { return strings.Fields(block)[1] }

func TestGuides_openWithAnExampleInEachLanguage(t *testing.T) {
	recipe, err := os.ReadFile(filepath.Join(root(t), "steps", "changing_code_test.go"))
	require.NoError(t, err)
	for _, g := range readAll(t) {
		t.Run(g.name, func(t *testing.T) {
			var tabs string
			for _, language := range []string{"go", "python", "ts"} {
				example := g.first(t, language)
				require.Regexp(t, `^(//|#) [\w.]+\.(go|py|ts)\n`, example, "a block names its file")
				tabs += "\n```" + language + "\n" + example + "```\n"
				for _, other := range g.blocks(language)[1:] {
					require.True(t, other == sharedMain(t) || strings.Contains(string(recipe), other), "no test runs this block:\n%s", other)
				}
			}
			opening, _, _ := strings.Cut(g.text, "\n## ")
			require.Contains(t, opening, tabs, "the three blocks are adjacent, and come before the first section")
		})
	}
}

// essentials returns the program and the test of that page as guides. In each language, the first block is the file to run, and the
// others are those that it needs.
func essentials(t *testing.T) []guide {
	page := read(t, "../start/essentials")
	compose := func(name string, files ...string) guide {
		g := guide{name, "```text\n" + page.first(t, "text") + "```\n"}
		for _, file := range files {
			for _, block := range fenced.FindAllStringSubmatch(page.text, -1) {
				if fileName(block[2]) == file {
					g.text += block[0] + "\n"
				}
			}
		}
		return g
	}
	return []guide{
		compose("essentials", "main.go", "tasks.py", "main.ts", "tasks.ts"),
		compose("essentialstest", "order_test.go", "main.go", "test_order.py", "tasks.py", "order.test.ts", "tasks.ts"),
	}
}

// runnable returns all pages whose first blocks are programs.
func runnable(t *testing.T) []guide { return append(readAll(t), essentials(t)...) }

// goInREADME completes the README's function in Go to the example of a guide.
func goInREADME(t *testing.T) guide {
	const head = "// example.go\npackage main\nimport (\"context\"; \"fmt\"; \"github.com/switchyard-dev/switchyard\")\n"
	return guide{"readme", "```go\n" + head + read(t, "../../README").first(t, "go") + "```\n```text\nHello, Ann\n```\n"}
}
