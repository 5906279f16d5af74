package archtest

import (
	"fmt"
	"path"
	"strings"
)

// An Order has layers from the top down. Each is a list of groups, separated by spaces, and a group is one directory, or
// several that are joined by "+". A package may import its own group and those of lower layers.
type Order struct {
	// In is the directory to which the paths are relative.
	In     string
	Layers []string
}

type place struct {
	layer int
	group string
}

// places returns the place of each directory that the order names.
func (o Order) places() map[string]place {
	places := map[string]place{}
	for layer, groups := range o.Layers {
		for group := range strings.FieldsSeq(groups) {
			for dir := range strings.SplitSeq(group, "+") {
				places[path.Join(o.In, dir)] = place{layer, group}
			}
		}
	}
	return places
}

// nearest returns the entry of a package, or of the closest directory above it. "." stands for the root package alone.
func nearest[T any](entries map[string]T, pkg string) (entry T, ok bool) {
	for {
		entry, ok = entries[pkg]
		if pkg = path.Dir(pkg); ok || pkg == "." {
			return entry, ok
		}
	}
}

// check judges the imports of which the order names both ends.
func (o Order) check(p *goPackage) (out []Violation) {
	places := o.places()
	from, ordered := nearest(places, p.rel)
	for imported, files := range p.imports {
		to, known := nearest(places, imported)
		if !ordered || !known || to == from || to.layer > from.layer {
			continue
		}
		direction := "upward"
		if to.layer == from.layer {
			direction = "sideways"
		}
		for _, file := range files {
			out = append(out, Violation{file, fmt.Sprintf("imports %s, %s", named(imported), direction)})
		}
	}
	return out
}
