package yamltext

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"sort"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Parse returns the root of the one document in text, or nil if that is empty.
func Parse(text string) (*yaml.Node, error) {
	// The library would take it for a part of a key or a value.
	if line := lineOf(noBreakSpace, text); line > 0 {
		return nil, fmt.Errorf("line %d has a no-break space (U+00A0), as text from a web page can; use a plain space", line)
	}
	dec := yaml.NewDecoder(strings.NewReader(text))
	var doc yaml.Node
	for {
		var next yaml.Node
		switch err := dec.Decode(&next); {
		case errors.Is(err, io.EOF) && doc.IsZero():
			return nil, nil
		case errors.Is(err, io.EOF):
			return doc.Content[0], nil
		case err != nil:
			return nil, withCause(text, withLine(text, err))
		case next.Content[0].Tag == "!!null":
		case !doc.IsZero():
			return nil, fmt.Errorf("the file has more than one YAML document; the second begins at line %d", next.Line)
		default:
			doc = next
		}
	}
}

var (
	noBreakSpace = regexp.MustCompile(`(?m)^ *(- *)?([\w.-]+: *)?\x{a0} *[^\s#]`)
	tabIndent    = regexp.MustCompile(`(?m)^ *\t`)
	codeFence    = regexp.MustCompile("(?m)^```")
)

// lineOf returns the number of the first line that matches, or 0.
func lineOf(pattern *regexp.Regexp, text string) int {
	at := pattern.FindStringIndex(text)
	if at == nil {
		return 0
	}
	return 1 + strings.Count(text[:at[0]], "\n")
}

var libraryLine = regexp.MustCompile(`^yaml: (line \d+: )?`)

// withLine names the first line up to which the text has a syntax error. The library names the beginning of the enclosing block.
func withLine(text string, err error) error {
	lines := strings.SplitAfter(text, "\n")
	at := sort.Search(len(lines), func(n int) bool {
		dec := yaml.NewDecoder(strings.NewReader(strings.Join(lines[:n+1], "")))
		for {
			if got := dec.Decode(new(yaml.Node)); got != nil {
				return got.Error() == err.Error()
			}
		}
	})
	return fmt.Errorf("yaml: line %d: %s", at+1, libraryLine.ReplaceAllString(err.Error(), ""))
}

// withCause adds the causes that the library does not name.
func withCause(text string, err error) error {
	if line := lineOf(codeFence, text); line > 0 {
		return fmt.Errorf("%w; line %d is a Markdown fence, so remove it", err, line)
	}
	if line := lineOf(tabIndent, text); line > 0 {
		return fmt.Errorf("%w; line %d is indented with a tab, but YAML needs spaces", err, line)
	}
	return err
}
