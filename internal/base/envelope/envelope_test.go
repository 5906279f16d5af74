package envelope

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestValidJSON_agreesWithPackageJSONOnEveryChangedByte(t *testing.T) {
	original := Marshal([]string{Encryption}, []byte("fifteen bytes.."), nil)
	for i := range original {
		for b := range 256 {
			changed := slices.Clone(original)
			changed[i] = byte(b)
			require.Equal(t, json.Valid(changed), ValidJSON(changed), "%q", changed)
		}
	}
}

func TestLabel_namesWhatCanBeSeenWithoutKeys(t *testing.T) {
	for want, value := range map[string][]byte{
		`encrypted with key "k1"`:       Marshal([]string{Encryption}, []byte("\x02k1..."), nil),
		`encrypted, offloaded as "abc"`: Marshal([]string{Encryption, Offload}, []byte("abc"), nil),
		`encrypted with key "k2"`:       Marshal([]string{Encryption2}, Header{Role: "payload", KeyID: "k2"}.Append(nil), nil),
		`encrypted for tenant "acme"`:   Envelope{Codecs: []string{Encryption2}, Tenant: "acme"}.Marshal(nil),
		`encoded by "zip"`:              []byte(` [ "\u0024switchyard", {"data": "", "codecs": ["zip"]}]`),
		``:                              []byte(`["$switchyard"]`),
	} {
		require.Equal(t, want, Label(value))
	}
}

func FuzzParse_doesNotDependOnWhiteSpace(f *testing.F) {
	f.Add(Marshal([]string{Encryption}, []byte("data"), nil))
	f.Add(Marshal([]string{Encryption}, []byte("data"), []string{"digest"}))
	f.Add(Envelope{Codecs: []string{Encryption2}, Tenant: "acme"}.Marshal([]byte("data")))
	f.Add(Envelope{Codecs: []string{Encryption2}, Tenant: `"ü"`, Digests: []string{"digest"}}.Marshal([]byte("data")))
	f.Fuzz(func(t *testing.T, value []byte) {
		got, _ := Parse(value)
		want, _ := Parse(append([]byte(" "), value...))
		require.Equal(t, want, got)
	})
}
