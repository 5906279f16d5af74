package valuecodec

import (
	"cmp"
	"reflect"
	"strings"
)

// DeclaredPath returns the part of the Field of a json.UnmarshalTypeError that the type t declares. That Field also has the
// keys of maps, which are data. A key may contain dots, so the result ends at the first map.
func DeclaredPath(t reflect.Type, path string) string {
	var names []string
	for part := range strings.SplitSeq(path, ".") {
		for t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		if t.Kind() == reflect.Slice || t.Kind() == reflect.Array {
			t = t.Elem()
			continue
		}
		name, inner := declaredField(t, part)
		if inner == nil {
			break
		}
		names = append(names, name)
		t = inner
	}
	return strings.Join(names, ".")
}

// declaredField returns the name and the type of the field that a key of JSON sets. The type is nil if t has no such field.
func declaredField(t reflect.Type, key string) (string, reflect.Type) {
	if t.Kind() != reflect.Struct {
		return "", nil
	}
	for _, field := range reflect.VisibleFields(t) {
		tag, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if name := cmp.Or(tag, field.Name); field.IsExported() && strings.EqualFold(name, key) {
			return name, field.Type
		}
	}
	return "", nil
}
