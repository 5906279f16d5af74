package queuefile

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Error is a mistake in a file.
type Error struct {
	Line int
	Text string
}

func (e *Error) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Text) }

// entry is a key of a mapping with its value, which is never an alias.
type entry struct {
	key   string
	line  int
	value *yaml.Node
}

func (e entry) errorf(format string, args ...any) error {
	return &Error{Line: e.line, Text: fmt.Sprintf(format, args...)}
}

// wrong returns an error whose text continues the key.
func (e entry) wrong(format string, args ...any) error {
	return e.errorf("%.100s %s", e.key, fmt.Sprintf(format, args...))
}

func (e entry) isEmpty() bool { return e.value.Kind == yaml.ScalarNode && e.value.Tag == "!!null" }

// text returns a single value as it was typed. So the key decides what no, 010 and 1e3 mean, and not YAML.
func (e entry) text() (string, error) {
	switch {
	case e.value.Kind != yaml.ScalarNode:
		return "", e.wrong("must be a single value, not a list or a mapping")
	case e.isEmpty():
		return "", e.wrong("has no value; remove the line for the default, or put text in quotes")
	}
	return e.value.Value, nil
}

// mapping returns the entries of the value. No value counts as none.
func (e entry) mapping() ([]entry, error) {
	if e.isEmpty() {
		return nil, nil
	}
	if e.value.Kind != yaml.MappingNode {
		return nil, e.wrong(`must be followed by indented lines of the form "name: value"`)
	}
	var own, merged []entry
	lines := map[string]int{}
	for pair := range slices.Chunk(e.value.Content, 2) {
		key := target(pair[0])
		next := entry{key: key.Value, line: pair[0].Line, value: target(pair[1])}
		if key.Kind != yaml.ScalarNode {
			return nil, next.errorf("a key must be a name, not a list or a mapping")
		}
		if first, twice := lines[next.key]; twice {
			return nil, next.errorf("%.100q is repeated; it is also in line %d", next.key, first)
		}
		lines[next.key] = next.line
		if key.Tag != "!!merge" {
			own = append(own, next)
			continue
		}
		for _, source := range next.items() {
			more, err := source.mapping()
			if err != nil {
				return nil, err
			}
			merged = append(merged, more...)
		}
	}
	for _, next := range merged {
		if _, overridden := lines[next.key]; !overridden {
			lines[next.key] = next.line
			own = append(own, next)
		}
	}
	return own, nil
}

// items returns the items of a list, or else the value as the only item.
func (e entry) items() []entry {
	if e.value.Kind != yaml.SequenceNode {
		return []entry{e}
	}
	var items []entry
	for _, item := range e.value.Content {
		items = append(items, entry{key: e.key, line: item.Line, value: target(item)})
	}
	return items
}

func target(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// A few aliases can stand for a huge or an endless document.
const (
	maxExpandedBytes = 64 << 20
	nodeBytes        = 16
	maxDepth         = 64
)

// checkNodes refuses tags, which would be ignored, and a document that is too large with its aliases expanded.
// After that, it can be walked without limits.
func checkNodes(n *yaml.Node, depth int, size *int) error {
	*size += nodeBytes + len(n.Value)
	switch {
	case depth > maxDepth:
		return &Error{n.Line, fmt.Sprintf("this is nested more than %d levels deep, or an alias refers to itself", maxDepth)}
	case *size > maxExpandedBytes:
		return &Error{n.Line, fmt.Sprintf("with its aliases expanded, the file is larger than %d bytes", maxExpandedBytes)}
	case n.Style&yaml.TaggedStyle != 0 && n.Tag != "!!str":
		return &Error{n.Line, fmt.Sprintf("the tag %.100s is not supported; put text that begins with ! in quotes", n.Tag)}
	}
	for _, child := range n.Content {
		if err := checkNodes(target(child), depth+1, size); err != nil {
			return err
		}
	}
	return nil
}

// word returns a value that needs no quotes, such as a number.
func word(text string) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Value: text} }

// quoted returns a text in a form that every reader of YAML takes for that text.
func quoted(text string) *yaml.Node {
	const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text, Style: yaml.DoubleQuotedStyle}
	special := slices.Contains([]string{"y", "n", "yes", "no", "on", "off", "true", "false", "null"}, strings.ToLower(text))
	switch {
	case text == "" || special:
	case strings.Contains(letters, text[:1]) && strings.Trim(text, letters+"0123456789._/-") == "":
		n.Style = 0
	case strings.Contains(text, `"`) && !strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }):
		n.Style = yaml.SingleQuotedStyle
	}
	return n
}

// pairs is a mapping that is being written.
type pairs []*yaml.Node

// add adds a value unless it is nil.
func (p *pairs) add(key string, value *yaml.Node) {
	if value != nil {
		*p = append(*p, quoted(key), value)
	}
}

func (p pairs) node() *yaml.Node { return &yaml.Node{Kind: yaml.MappingNode, Content: p} }

// orNil returns nil for an empty mapping.
func (p pairs) orNil() *yaml.Node {
	if len(p) == 0 {
		return nil
	}
	return p.node()
}
