package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func tree(sources map[string]string) fstest.MapFS {
	files := fstest.MapFS{"go.mod": {Data: []byte("module " + module + "\ngo 1.27\n")}}
	for name, source := range sources {
		files[name] = &fstest.MapFile{Data: []byte("package p\nimport \"testing\"\n" + source)}
	}
	return files
}

func TestUsing_followsHelpersWithinAPackage(t *testing.T) {
	const declares = "func TestElsewhere() { tier.Declare(t, tier.CI, tier.NoRace) }"
	files := tree(map[string]string{
		"a/a_test.go":          "func TestDirect() { tier.Declare(t, tier.CI, tier.NoRace) }\nfunc TestIndirect() { n.start() }\nfunc TestOther() { tier.Declare(t, tier.CI) }",
		"a/helper_test.go":     "func (n node) start() { build(); n.start() }\nfunc build() { tier.Declare(t, tier.CI, tier.NoRace) }",
		"b/b_test.go":          "func TestNamesake() { build() }",
		"a/testdata/c_test.go": declares,
		"nested/d_test.go":     declares,
		"nested/go.mod":        "",
	})
	found, err := using(files, "NoRace")
	require.NoError(t, err)
	assert.Equal(t, []string{"-run", "^(TestDirect|TestIndirect)$", "./a"}, selecting(found))

	assert.NoError(t, checkFound(files, "NoRace", map[test]tier.Kind{{"a", "TestIndirect/sub"}: "NoRace", {"b", "TestNamesake"}: "CI"}))
	assert.ErrorContains(t, checkFound(files, "NoRace", map[test]tier.Kind{{"b", "TestNamesake"}: "NoRace"}), "no stage runs b TestNamesake")
}

func TestRun_endsWithEveryKindOfFailure(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, tree(map[string]string{
		"fails/a_test.go": `func TestBad(t *testing.T) { t.Run("sub", func(t *testing.T) { t.Error("12 instead of 16") }) }
			func TestGood(t *testing.T) { t.Log("chatter") }
			func TestSkips(t *testing.T) { t.Skip("no such program") }
			func TestLater(t *testing.T) { t.Attr("tier", "CI"); t.SkipNow() }`,
		"crashes/a_test.go": `func TestCrash(t *testing.T) { go func() { panic("last words") }(); select {} }`,
		"broken/a_test.go":  `func TestBroken(t *testing.T) { misspelled() }`,
	})))
	var out strings.Builder
	require.Error(t, run(dir, "", os.DevNull, []string{"./..."}, &out))
	summary, failures, _ := strings.Cut(out.String(), "Failures:\n")
	for _, want := range []string{"12 instead of 16", "FAIL fails TestBad/sub", "last words", "FAIL crashes TestCrash", "undefined: misspelled"} {
		assert.Contains(t, failures, want)
	}
	assert.Regexp(t, "skipped: fails TestSkips: .*no such program", summary)
	assert.NotRegexp(t, "chatter|TestLater", out.String())
}
