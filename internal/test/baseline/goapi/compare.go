package goapi

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// Compare returns the changes from recorded to present that break programs, and the present lines whose names are new.
func Compare(recorded, present []string, imports types.Importer) (broken, added []string, err error) {
	before, err := build(recorded, imports)
	if err != nil {
		return nil, nil, fmt.Errorf("the recorded API: %w", err)
	}
	after, err := build(present, imports)
	if err != nil {
		return nil, nil, fmt.Errorf("the present API: %w", err)
	}
	for _, c := range apidiff.Changes(before, after).Changes {
		if !c.Compatible {
			broken = append(broken, fromIdentifier.Replace(c.Message))
		}
	}
	known := map[string]bool{}
	for _, line := range recorded {
		known[strings.Fields(line)[0]] = true
	}
	return broken, slices.DeleteFunc(slices.Clone(present), func(line string) bool { return known[strings.Fields(line)[0]] }), nil
}

// A qualified name becomes one identifier: letters stand in for its punctuation, and the first one exports it or not.
var (
	toIdentifier   = strings.NewReplacer("/", "ᐟ", ".", "ᐧ", "-", "ᐨ", "@", "ᐤ")
	fromIdentifier = strings.NewReplacer("ᐟ", "/", "ᐧ", ".", "ᐨ", "-", "Ẋ", "", "ẋ", "", "Ṗ", "package ")
)

// build turns lines into one package.
func build(lines []string, imports types.Importer) (*types.Package, error) {
	imported := map[string]bool{}
	code := func(text string) string {
		return qualified.ReplaceAllStringFunc(text, func(name string) string {
			m := qualified.FindStringSubmatch(name)
			switch {
			case name[0] == '@':
				imported[m[1]] = true
				return toIdentifier.Replace(m[1]) + "." + m[2]
			case hidden(name):
				return "ẋ" + toIdentifier.Replace(name)
			}
			return "Ẋ" + toIdentifier.Replace(name)
		})
	}
	var body strings.Builder
	members := map[string]string{} // by type and kind
	// Backwards, the members of a type come before it.
	for _, line := range slices.Backward(slices.Sorted(slices.Values(lines))) {
		name, rest, _ := strings.Cut(line, " ")
		kind, rest, _ := strings.Cut(rest, " ")
		dot := max(strings.LastIndexByte(name, '.'), 0)
		owner, member := name[:dot], name[dot+1:]
		switch kind {
		case "package":
			fmt.Fprintf(&body, "const Ṗ%s = 0\n", toIdentifier.Replace(name))
		case "const":
			t, value, _ := strings.Cut(rest, "=")
			fmt.Fprintf(&body, "const %s %s = %s\n", code(name), code(t), value)
		case "var":
			fmt.Fprintf(&body, "var %s %s\n", code(name), code(rest))
		case "func":
			fmt.Fprintf(&body, "func %s%s { panic(0) }\n", code(name), code(rest))
		case "method":
			rest, pointer := strings.CutPrefix(rest, "*")
			parameters, signature, _ := strings.Cut(rest, "(")
			fmt.Fprintf(&body, "func (%s%s%s) %s(%s { panic(0) }\n", map[bool]string{true: "*"}[pointer], code(owner), parameters, member, code(signature))
		case "field", "requires":
			members[owner] += member + " " + code(rest) + "\n"
		case "promoted":
			members[owner+" promoted"] += member + " " + code(rest) + "\n"
		case "type":
			if promoted := members[name+" promoted"]; promoted != "" {
				members[name] += "ẋ" + code(name) + "\n"
				fmt.Fprintf(&body, "type ẋ%s struct {\n%s}\n", code(name), promoted)
			}
			fmt.Fprintf(&body, "type %s %s\n", code(name), withMembers(code(rest), members[name]))
		default:
			return nil, fmt.Errorf("cannot read %q", line)
		}
	}
	head := "package api\n"
	for path := range imported {
		head += fmt.Sprintf("import %s %q\n", toIdentifier.Replace(path), path[1:])
	}
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, "api.go", head+body.String(), parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	return (&types.Config{Importer: imports}).Check("api", fset, []*ast.File{file}, nil)
}

// withMembers completes the declaration of a struct or an interface.
func withMembers(declaration, members string) string {
	for _, form := range [][2]string{
		{"incomparable struct", "struct {\n_ func()\n"}, {"struct", "struct {\n"},
		{"sealed interface", "interface {\nsealed()\n"}, {"interface", "interface {\n"},
	} {
		if parameters, ok := strings.CutSuffix(" "+declaration, " "+form[0]); ok {
			return parameters + " " + form[1] + members + "}"
		}
	}
	return declaration
}
