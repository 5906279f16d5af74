package frontend

import (
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// OneOf lists the values of an enum for an error message. It omits the one that stands for an unset field.
func OneOf(e protoreflect.EnumDescriptor) string {
	var names []string
	for i := range e.Values().Len() {
		if v := e.Values().Get(i); v.Number() != 0 {
			names = append(names, string(v.Name()))
		}
	}
	return "one of " + strings.Join(names, ", ")
}

func invalidEnum(r, field string, v protoreflect.Enum) error {
	return invalid(r, field, "%s is %d; it must be %s", field, v.Number(), OneOf(v.Descriptor()))
}
