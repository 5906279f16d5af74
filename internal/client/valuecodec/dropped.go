package valuecodec

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// DroppedFields returns the sorted paths of the fields in some JSON that decoding it into a t ignores. A path has * for the keys of
// maps and the indexes of lists, so it quotes no data. A type that encodes or decodes itself is trusted to read all.
func DroppedFields(data []byte, t reflect.Type) []string {
	var value any
	if !hasStruct(t, 0) || json.Unmarshal(data, &value) != nil {
		return nil
	}
	dropped := map[string]bool{}
	findDropped(value, t, "", dropped)
	return slices.Sorted(maps.Keys(dropped))
}

// hasStruct saves reading a value that can lose nothing, such as a vector.
func hasStruct(t reflect.Type, depth int) bool {
	const maxDepth = 16 // A type can be a list of itself.
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return depth < maxDepth && hasStruct(t.Elem(), depth+1)
	}
	return t.Kind() == reflect.Struct
}

// isIdentifier tells the name of a field from a key that may be data. A regular expression for it takes 2.5 MB to compile.
func isIdentifier(key string) bool {
	const maxLetters = 64
	for i, r := range key {
		laterDigit := i > 0 && '0' <= r && r <= '9'
		if !unicode.IsLetter(r) && r != '_' && !laterDigit {
			return false
		}
	}
	return key != "" && utf8.RuneCountInString(key) <= maxLetters
}

func findDropped(value any, t reflect.Type, path string, dropped map[string]bool) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if p := reflect.PointerTo(t); p.Implements(reflect.TypeFor[json.Unmarshaler]()) || p.Implements(reflect.TypeFor[json.Marshaler]()) {
		return
	}
	list, _ := value.([]any)
	object, _ := value.(map[string]any)
	switch t.Kind() {
	case reflect.Slice, reflect.Array:
		for _, item := range list {
			findDropped(item, t.Elem(), path+".*", dropped)
		}
	case reflect.Map:
		for _, item := range object {
			findDropped(item, t.Elem(), path+".*", dropped)
		}
	case reflect.Struct:
		for key, item := range object {
			if name, inner := declaredField(t, key); inner != nil {
				findDropped(item, inner, path+"."+name, dropped)
				continue
			}
			if !isIdentifier(key) {
				key = "*"
			}
			dropped[strings.TrimPrefix(path+"."+key, ".")] = true
		}
	}
}
