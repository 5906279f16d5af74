package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// requirement matches a direct requirement in go.mod.
var requirement = regexp.MustCompile(`(?m)^(?:require)?\s+([a-z0-9][^\s]*\.[^\s]*/[^\s]+) v[^\s]+$`)

func TestDependencies_areExplained(t *testing.T) {
	root := filepath.Join("..", "..", "..")
	mod, err := os.ReadFile(filepath.Join(root, "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join(root, "docs", "design", "third-party.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range requirement.FindAllSubmatch(mod, -1) {
		name := strings.TrimPrefix(string(match[1]), "github.com/")
		if !strings.Contains(string(page), name) {
			t.Errorf("docs/design/third-party.md does not say why we depend on %s", name)
		}
	}
}

func TestDependencies_areFoundInGoMod(t *testing.T) {
	mod := "module x\n\nrequire (\n\texample.com/a/b v1.0.0\n\texample.com/c/d v1.0.0 // indirect\n)\n\nrequire example.com/e/f v2.0.0\n"
	var got []string
	for _, match := range requirement.FindAllStringSubmatch(mod, -1) {
		got = append(got, match[1])
	}
	if strings.Join(got, " ") != "example.com/a/b example.com/e/f" {
		t.Errorf("got %v", got)
	}
}

// link matches a Markdown link within the repository: its file, if any, and its anchor, if any.
var link = regexp.MustCompile(`\]\(([^)#:\s]*)(?:#([^)\s]+))?\)`)

func manualPages(root string) []string {
	top, _ := filepath.Glob(root + "/docs/*.md") // The patterns are valid.
	nested, _ := filepath.Glob(root + "/docs/*/*.md")
	return append(top, nested...)
}

func TestDocs_linksExist(t *testing.T) {
	root := filepath.Join("..", "..", "..")
	pages := manualPages(root)
	for _, name := range []string{"README.md", "CONTRIBUTING.md", "CHANGELOG.md", filepath.Join("bench", "README.md")} {
		pages = append(pages, filepath.Join(root, name))
	}
	links := 0
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Error(err)
			continue
		}
		for _, match := range link.FindAllStringSubmatch(string(text), -1) {
			links++
			target, anchor := filepath.Join(filepath.Dir(page), match[1]), match[2]
			if match[1] == "" {
				target = page
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s links to %s, which does not exist", page, match[1])
				continue
			}
			if anchor == "" {
				continue
			}
			linked, err := os.ReadFile(target)
			if err != nil {
				t.Error(err)
			} else if !slices.Contains(anchors(string(linked)), anchor) {
				t.Errorf("%s links to %s#%s, and that page has no such heading", page, match[1], anchor)
			}
		}
	}
	if links < 10 {
		t.Errorf("only %d links found; the pattern is wrong", links)
	}
}

// notInAnchor matches what GitHub leaves out of a heading when it makes the heading's anchor.
var notInAnchor = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)

var namedAnchor = regexp.MustCompile(`<a id="([^"]+)">`)

// anchors returns the anchors of a page's headings. Headings with the same text are not
// told apart: a link to the second one would have to be to its anchor with a number.
func anchors(text string) (all []string) {
	code := false
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "```") {
			code = !code // a comment in a shell example is no heading
		}
		for _, match := range namedAnchor.FindAllStringSubmatch(line, -1) {
			all = append(all, match[1])
		}
		if heading := strings.TrimLeft(line, "#"); !code && heading != line && strings.HasPrefix(heading, " ") {
			heading = notInAnchor.ReplaceAllString(strings.ToLower(strings.TrimSpace(heading)), "")
			all = append(all, strings.ReplaceAll(heading, " ", "-"))
		}
	}
	return all
}

func TestAnchors_areThoseOfGitHub(t *testing.T) {
	got := anchors("# The sharded store\n```sh\n# no heading\n```\n## Errors: what each asks of the caller\n### Doubling `bucket_count`\n#hashtag\n")
	want := []string{"the-sharded-store", "errors-what-each-asks-of-the-caller", "doubling-bucket_count"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

var (
	// errorMade matches an error that is made with a constant code and a constant reason.
	errorMade = regexp.MustCompile(`reason\.New\(codes\.(\w+), reason\.(\w+),`)
	// reasonConstant matches the definition of a reason, errorRow its row in docs/errors.md.
	reasonConstant = regexp.MustCompile(`(?m)^\s*(\w+)\s*= "([A-Z_]+)"$`)
	errorRow       = regexp.MustCompile("(?m)^\\| `([A-Z_]+)` \\| `([A-Z_]+)` \\|")
	wordStart      = regexp.MustCompile(`([a-z])([A-Z])`)
)

// TestErrors_haveTheCodesOfTheDocs: clients choose by the code, and HTTP derives its status from it.
func TestErrors_haveTheCodesOfTheDocs(t *testing.T) {
	root := filepath.Join("..", "..", "..")
	page, err := os.ReadFile(filepath.Join(root, "docs", "errors.md"))
	if err != nil {
		t.Fatal(err)
	}
	codes := map[string]string{}
	for _, row := range errorRow.FindAllStringSubmatch(string(page), -1) {
		codes[row[1]] = row[2]
	}
	values := map[string]string{}
	files, err := filepath.Glob(filepath.Join(root, "api", "reason", "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range reasonConstant.FindAllStringSubmatch(string(text), -1) {
			values[c[1]] = c[2]
		}
	}
	seen := 0
	err = filepath.WalkDir(root, func(path string, d os.DirEntry, err error) error {
		if path == filepath.Join(root, "bin") || path == filepath.Join(root, sdkDir) { // bin has the sources of releases
			return filepath.SkipDir
		}
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		// What members of a replica set tell each other reaches no user.
		if strings.Contains(filepath.ToSlash(path), "/raftrpc/") {
			return nil
		}
		text, err := os.ReadFile(path)
		for _, made := range errorMade.FindAllStringSubmatch(string(text), -1) {
			seen++
			code := strings.ToUpper(wordStart.ReplaceAllString(made[1], "${1}_${2}"))
			if code == "CANCELED" { // gRPC's own name of the code differs from Go's
				code = "CANCELLED"
			}
			if want := codes[values[made[2]]]; want != code {
				t.Errorf("%s makes %s with the code %s, docs/errors.md says %q", path, values[made[2]], code, want)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if seen < 50 {
		t.Errorf("found only %d errors", seen)
	}
}

func TestDocs_areAShortManualWithAnIndex(t *testing.T) {
	const root = "../../.."
	index, err := os.ReadFile(root + "/docs/README.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, page := range manualPages(root) {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		name := strings.TrimPrefix(filepath.ToSlash(page), root+"/docs/")
		if name != "README.md" && !strings.HasPrefix(string(text), "# Moved\n") && !strings.Contains(string(index), "]("+name+")") {
			t.Errorf("docs/README.md does not link to %s", name)
		}
	}
}

// Messages, alerts and units of released programs name these places.
func TestDocs_keepThePlacesThatReleasesLinkTo(t *testing.T) {
	places, err := os.ReadFile("testdata/released-links.txt")
	if err != nil {
		t.Fatal(err)
	}
	for place := range strings.FieldsSeq(string(places)) {
		page, anchor, _ := strings.Cut(place, "#")
		if text, err := os.ReadFile("../../../" + page); err != nil || (anchor != "" && !slices.Contains(anchors(string(text)), anchor)) {
			t.Errorf("%s is gone", place)
		}
	}
}
