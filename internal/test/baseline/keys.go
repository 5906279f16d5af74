package baseline

import (
	"encoding/json"
	"reflect"
	"strings"
	"time"
)

// Keys returns a line for each key that a struct has in YAML or JSON, as tag says, with the type of its value.
// path comes before the keys, and can be empty.
func Keys(tag, path string, t reflect.Type) (lines []string) {
	switch {
	case t == reflect.TypeFor[time.Duration]():
		return []string{path + " duration"}
	case t == reflect.TypeFor[json.RawMessage]():
		return []string{path + " JSON"}
	case t.Kind() == reflect.Pointer:
		return Keys(tag, path, t.Elem())
	case t.Kind() == reflect.Slice:
		return Keys(tag, path+"[]", t.Elem())
	case t.Kind() == reflect.Struct:
		for f := range t.Fields() {
			name, _, _ := strings.Cut(f.Tag.Get(tag), ",")
			lines = append(lines, Keys(tag, strings.TrimPrefix(path+"."+name, "."), f.Type)...)
		}
		return lines
	}
	// A text does not show how many bits a number has.
	return []string{path + " " + strings.TrimRight(t.Kind().String(), "0123456789")}
}
