package envelope

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"
)

// The names of the built-in codecs.
const (
	Encryption  = "aes-gcm"
	Encryption2 = "aes-gcm-2"
	Offload     = "offload"
)

// OffloadAdvice ends the errors of values that are too large.
const OffloadAdvice = "offload large values, as docs/guides/values.md shows"

// Placeholder stands for the message of an error that is in an envelope.
const Placeholder = "(encrypted)"

// MaxCodecs is the most codecs that an envelope lists.
const MaxCodecs = 8

const (
	marker     = "$switchyard"
	whiteSpace = " \t\r\n"
)

// Envelope is an encoded value.
type Envelope struct {
	// Codecs are in the order in which they were applied.
	Codecs  []string
	Digests []string
	// Tenant repeats that of the Header, which later codecs can hide.
	Tenant string
	base64 []byte
}

// Data returns the output of the last codec.
func (e Envelope) Data() ([]byte, error) { return base64.StdEncoding.AppendDecode(nil, e.base64) }

// Marshal returns the stored form of the output of some codecs, whose names must be valid.
func Marshal(codecs []string, data []byte, digests []string) []byte {
	return Envelope{Codecs: codecs, Digests: digests}.Marshal(data)
}

// Marshal returns the stored form of the envelope with some data.
func (e Envelope) Marshal(data []byte) []byte {
	out := make([]byte, 0, base64.StdEncoding.EncodedLen(len(data))+64)
	out = append(out, `["`+marker+`",{"codecs":[`...)
	for i, name := range e.Codecs {
		if i > 0 {
			out = append(out, ',')
		}
		out = append(out, `"`+name+`"`...)
	}
	out = append(out, `],"data":"`...)
	out = base64.StdEncoding.AppendEncode(out, data)
	out = append(out, '"')
	if e.Tenant != "" {
		tenant, _ := json.Marshal(e.Tenant)
		out = append(out, `,"tenant":`...)
		out = append(out, tenant...)
	}
	if len(e.Digests) > 0 {
		list, _ := json.Marshal(e.Digests) // Strings always have an encoding.
		out = append(out, `,"digests":`...)
		out = append(out, list...)
	}
	return append(out, "}]"...)
}

// ValidName reports whether a codec or a key can have this name.
func ValidName(name string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
	return name != "" && len(name) <= 64 && strings.Trim(name, allowed) == ""
}

// Resembles reports whether a value starts like an envelope. It is cheap for others.
func Resembles(value []byte) bool {
	rest, isArray := bytes.CutPrefix(bytes.TrimLeft(value, whiteSpace), []byte("["))
	if !isArray {
		return false
	}
	rest = bytes.TrimLeft(rest, whiteSpace)
	if !bytes.HasPrefix(rest, []byte(`"$`)) && !bytes.HasPrefix(rest, []byte(`"\u`)) {
		return false
	}
	// Other SDKs look at parsed JSON, so a marker with escapes counts too.
	var first string
	return json.NewDecoder(bytes.NewReader(rest)).Decode(&first) == nil && first == marker
}

// Parse reports whether a value is an envelope, and returns it.
func Parse(value []byte) (Envelope, bool) {
	if name, tenant, data, ok := cutEncrypted(value); ok {
		return Envelope{Codecs: []string{name}, Tenant: string(tenant), base64: data}, true
	}
	// This comes before the variable, which costs an allocation. A search asks about every payload.
	if !Resembles(value) {
		return Envelope{}, false
	}
	var elements []any
	if json.Unmarshal(value, &elements) != nil || len(elements) != 2 {
		return Envelope{}, false
	}
	fields, _ := elements[1].(map[string]any)
	codecs, hasCodecs := stringList(fields["codecs"])
	data, hasData := fields["data"].(string)
	if !hasCodecs || !hasData || len(codecs) > MaxCodecs {
		return Envelope{}, false
	}
	digests, _ := stringList(fields["digests"])
	tenant, _ := fields["tenant"].(string)
	return Envelope{Codecs: codecs, Digests: digests, Tenant: tenant, base64: []byte(data)}, true
}

// Is reports whether a value is an envelope.
func Is(value []byte) bool {
	_, ok := Parse(value)
	return ok
}

func stringList(value any) (list []string, ok bool) {
	items, ok := value.([]any)
	for _, item := range items {
		text, isText := item.(string)
		if !isText {
			return nil, false
		}
		list = append(list, text)
	}
	return list, ok
}

// cutEncrypted returns the parts of the most common envelopes, many times faster than package json would.
func cutEncrypted(value []byte) (name string, tenant, data []byte, ok bool) {
	const before, after = `["` + marker + `",{"codecs":["`, `"],"data":"`
	name = Encryption
	data, ok = bytes.CutPrefix(value, []byte(before+Encryption+after))
	if !ok {
		name = Encryption2
		data, ok = bytes.CutPrefix(value, []byte(before+Encryption2+after))
	}
	if !ok {
		return "", nil, nil, false
	}
	data, ok = bytes.CutSuffix(data, []byte(`"}]`))
	if name == Encryption2 {
		data, tenant, _ = bytes.Cut(data, []byte(`","tenant":"`))
	}
	return name, tenant, data, ok && needsNoEscapes(data) && needsNoEscapes(tenant)
}

// needsNoEscapes reports whether text is ASCII from '+' on, without a backslash. Base64 is.
func needsNoEscapes(text []byte) bool {
	const ones, highBits = 0x0101010101010101, 0x8080808080808080
	if bytes.IndexByte(text, '\\') >= 0 {
		return false
	}
	for ; len(text) >= 8; text = text[8:] {
		// A byte below '+' borrows, which sets its high bit.
		word := binary.LittleEndian.Uint64(text)
		if (word|(word-'+'*ones))&highBits != 0 {
			return false
		}
	}
	return !slices.ContainsFunc(text, func(b byte) bool { return b < '+' || b >= utf8.RuneSelf })
}

// ValidJSON is json.Valid, but faster for encrypted values.
func ValidJSON(value []byte) bool {
	_, _, _, ok := cutEncrypted(value)
	return ok || json.Valid(value)
}

// maxDigests bounds the work of comparing two envelopes.
const maxDigests = 64

// ShareDigest reports whether two values are envelopes of the same content.
func ShareDigest(a, b []byte) bool {
	first, _ := Parse(a)
	second, _ := Parse(b)
	return slices.ContainsFunc(first.Digests[:min(len(first.Digests), maxDigests)], func(digest string) bool {
		return slices.Contains(second.Digests, digest)
	})
}
