//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// match returns an error unless a message has some fields, given as the members of a JSON object. Objects may have further fields,
// but lists no further elements. Null stands for a field that is absent or an empty list.
func match(message proto.Message, fields string) error {
	var got, want any
	if err := json.Unmarshal([]byte("{"+fields+"}"), &want); err != nil {
		return fmt.Errorf("{%s}: %w", fields, err)
	}
	text, err := protojson.Marshal(message)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, &got); err != nil {
		return err
	}
	if !containsJSON(got, want) {
		return fmt.Errorf("want {%s}, got %s", fields, text)
	}
	return nil
}

func containsJSON(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		object, ok := got.(map[string]any)
		for name, value := range want {
			if !containsJSON(object[name], value) {
				return false
			}
		}
		return ok
	case []any:
		list, _ := got.([]any)
		return slices.EqualFunc(list, want, containsJSON)
	default:
		return got == want
	}
}
