package guides

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// An example is the block of one guide in one language, ready to run.
type example struct {
	guide
	source, dir string
	command     []string
}

// sharedMain is the main.go that readers put beside a Go example.
func sharedMain(t *testing.T) string { return read(t, "testing").blocks("go")[1] }

// goExamples makes a package of each example, and links them into one program, because linking is what takes the time.
func goExamples(t *testing.T) (examples []example) {
	const (
		pkg      = "internal/test/guides/all"
		callMain = "package main\nfunc Main() { main() }"
		callTest = `package main
			import ("regexp"; "testing")
			func Main() { testing.Main(regexp.MatchString, []testing.InternalTest{{Name: "%[1]s", F: %[1]s}}, nil, nil) }`
	)
	dir := t.TempDir()
	program := filepath.Join(dir, "all")
	texts := map[string]string{}
	var imports, cases string
	for i, g := range append(runnable(t), goInREADME(t)) {
		source := g.first(t, "go")
		files := map[string][]string{
			"example.go":     {source, sharedMain(t), callMain},
			"endpoint.go":    {source, callMain},
			"main.go":        {source, callMain},
			"signup_test.go": {source, fmt.Sprintf(callTest, "TestSignUp")},
			"order_test.go":  append(g.blocks("go"), fmt.Sprintf(callTest, "TestOrder")),
		}[fileName(source)]
		for n, text := range files {
			texts[filepath.Join(root(t), pkg, g.name, fmt.Sprint(n, ".go"))] = strings.Replace(text, "package main", "package example", 1)
		}
		imports += fmt.Sprintf("import p%d \"github.com/switchyard-dev/switchyard/%s/%s\"\n", i, pkg, g.name)
		cases += fmt.Sprintf("case %q: p%d.Main()\n", g.name, i)
		examples = append(examples, example{g, source, dir, []string{program, g.name}})
	}
	texts[filepath.Join(root(t), pkg, "main.go")] = "package main\nimport \"os\"\n" + imports + "func main() { switch os.Args[1] {\n" + cases + "} }"
	require.NoError(t, harness.BuildVariant(t.Context(), root(t), program, texts, "./"+pkg))
	return examples
}

func pythonExamples(t *testing.T) (examples []example) {
	python := interpreter(t, "SWITCHYARD_PYTHON")
	for _, g := range runnable(t) {
		source := g.first(t, "python")
		dir := t.TempDir()
		name := fileName(source)
		for _, block := range g.blocks("python") {
			write(t, dir, fileName(block), block)
		}
		command := []string{python, name}
		if strings.HasPrefix(name, "test_") {
			command = []string{python, "-m", "pytest", name}
		}
		examples = append(examples, example{g, source, dir, command})
	}
	return examples
}

func typeScriptExamples(t *testing.T) (examples []example) {
	node := interpreter(t, "SWITCHYARD_NODE")
	sdk := filepath.Join(root(t), "sdk", "typescript")
	outer := t.TempDir()
	app := filepath.Join(outer, "app")
	require.NoError(t, os.Symlink(filepath.Join(sdk, "node_modules"), filepath.Join(outer, "node_modules")))
	require.NoError(t, os.MkdirAll(filepath.Join(app, "node_modules", "@switchyard"), 0o755))
	require.NoError(t, os.Symlink(sdk, filepath.Join(app, "node_modules", "@switchyard", "sdk")))
	write(t, app, "package.json", `{"type": "module"}`)
	write(t, app, "tsconfig.json", `{"compilerOptions": {"target": "ES2022", "module": "NodeNext", "noCheck": true, "noResolve": true, "types": []}}`)
	for _, g := range runnable(t) {
		source := g.first(t, "ts")
		write(t, app, g.name+".ts", source)
		for _, block := range g.blocks("ts")[1:] {
			write(t, app, fileName(block), block)
		}
		examples = append(examples, example{g, source, app, []string{node, g.name + ".js"}})
	}
	_, err := harness.Output(harness.Command(t.Context(), node, filepath.Join(sdk, "node_modules", "@typescript", "native", "bin", "tsc"), "-p", app))
	require.NoError(t, err)
	return examples
}

func interpreter(t *testing.T, variable string) string {
	t.Helper()
	program := os.Getenv(variable)
	if program == "" {
		tier.Missing(t, fmt.Errorf("%s is not set; make no-race sets it", variable))
	}
	return program
}

func write(t *testing.T, dir, name, text string) {
	t.Helper()
	require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
}
