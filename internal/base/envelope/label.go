package envelope

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// KeyID returns the ID with which the output of the codec Encryption starts.
func KeyID(data []byte) (id []byte, ok bool) {
	if len(data) == 0 || data[0] == 0 || len(data) <= int(data[0]) {
		return nil, false
	}
	return data[1 : 1+int(data[0])], true
}

// Object returns the name under which a value is offloaded. It cannot be seen if a later codec has encoded it.
func Object(value []byte) (name string, ok bool) {
	e, _ := Parse(value)
	if len(e.Codecs) == 0 || e.Codecs[len(e.Codecs)-1] != Offload {
		return "", false
	}
	data, err := e.Data()
	return string(data), err == nil && len(data) <= maxObjectName && utf8.Valid(data)
}

// maxObjectName is the length of a SHA-256 in hex.
const maxObjectName = 64

// Label describes an envelope to people. For any other value, it returns "".
func Label(value []byte) string {
	e, _ := Parse(value)
	data, _ := e.Data()
	var parts []string
	for i, name := range e.Codecs {
		id, hasID := KeyID(data)
		header, _, hasHeader := CutHeader(data)
		isLast := i == len(e.Codecs)-1 // Only the last codec's output can be seen.
		switch {
		case name == Encryption2 && e.Tenant != "":
			parts = append(parts, fmt.Sprintf("encrypted for tenant %.64q", e.Tenant))
		case name == Encryption2 && isLast && hasHeader:
			parts = append(parts, fmt.Sprintf("encrypted with key %q", header.KeyID))
		case name == Encryption && isLast && hasID:
			parts = append(parts, fmt.Sprintf("encrypted with key %.64q", id))
		case IsEncryption(name):
			parts = append(parts, "encrypted")
		case name == Offload && isLast:
			parts = append(parts, fmt.Sprintf("offloaded as %.64q", data))
		default:
			parts = append(parts, fmt.Sprintf("encoded by %.64q", name))
		}
	}
	return strings.Join(parts, ", ")
}

// Text returns the label of an envelope in parentheses, and any other value as it is.
func Text(value []byte) string {
	if label := Label(value); label != "" {
		return "(" + label + ")"
	}
	return string(value)
}
