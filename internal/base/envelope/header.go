package envelope

import (
	"slices"
	"unicode/utf8"
)

// MaxTenantBytes is the length of the longest tenant.
const MaxTenantBytes = 255

// Header begins the output of the codec Encryption2, and is authenticated with it.
type Header struct {
	// Tenant is empty for a shared key.
	Role, Tenant, KeyID string
}

// Append appends the stored form: each field after its length in one byte.
func (h Header) Append(b []byte) []byte {
	for _, field := range []string{h.Role, h.Tenant, h.KeyID} {
		b = append(b, byte(len(field)))
		b = append(b, field...)
	}
	return b
}

// CutHeader returns the header of some output of Encryption2, and what follows it.
func CutHeader(data []byte) (h Header, rest []byte, ok bool) {
	for _, field := range []*string{&h.Role, &h.Tenant, &h.KeyID} {
		if len(data) == 0 || len(data) <= int(data[0]) {
			return Header{}, nil, false
		}
		end := 1 + int(data[0])
		*field = string(data[1:end])
		data = data[end:]
	}
	return h, data, ValidName(h.Role) && ValidName(h.KeyID) && utf8.ValidString(h.Tenant)
}

// IsEncryption reports whether a codec is a version of the built-in encryption.
func IsEncryption(name string) bool { return name == Encryption || name == Encryption2 }

// Encrypted reports whether the built-in encryption is among the codecs.
func (e Envelope) Encrypted() bool { return slices.ContainsFunc(e.Codecs, IsEncryption) }
