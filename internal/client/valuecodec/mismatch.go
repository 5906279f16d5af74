package valuecodec

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"sync"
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
	for _, field := range jsonFields(t) {
		if strings.EqualFold(field.Name, key) {
			return field.Name, field.Type
		}
	}
	return "", nil
}

var fieldsByType sync.Map

// jsonFields returns the fields of a struct that JSON can set, under their names there.
func jsonFields(t reflect.Type) (all []reflect.StructField) {
	if known, ok := fieldsByType.Load(t); ok {
		return known.([]reflect.StructField)
	}
	var opaque [][]int // the embedded structs whose fields JSON does not promote
	for _, field := range reflect.VisibleFields(t) {
		if slices.ContainsFunc(opaque, func(outer []int) bool {
			return len(field.Index) > len(outer) && slices.Equal(field.Index[:len(outer)], outer)
		}) {
			continue
		}
		tag, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if field.Anonymous && tag == "" && isStruct(field.Type) {
			continue
		}
		if field.Anonymous {
			opaque = append(opaque, field.Index)
		}
		if (field.IsExported() || field.Anonymous) && field.Tag.Get("json") != "-" {
			field.Name = cmp.Or(tag, field.Name)
			all = append(all, field)
		}
	}
	fieldsByType.Store(t, all)
	return all
}

func isStruct(t reflect.Type) bool {
	return t.Kind() == reflect.Struct || (t.Kind() == reflect.Pointer && t.Elem().Kind() == reflect.Struct)
}
