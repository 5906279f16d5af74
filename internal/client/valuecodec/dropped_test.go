package valuecodec

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDroppedFields(t *testing.T) {
	type consent struct {
		Allowed bool `json:"allowed,omitempty"`
	}
	type Stamp struct{ At time.Time }
	type Named struct{ Inner int }
	type account struct {
		Stamp
		Named    `json:"named"`
		Consent  *consent
		Users    map[string][]consent
		Raw      json.RawMessage
		Any      any
		Secret   string `json:"-"`
		internal string
	}
	for stored, want := range map[string][]string{
		`{"at": "2027-01-08T00:00:00Z", "CONSENT": {"allowed": false}, "raw": {"x": 1}, "any": {"y": 2}, "named": {"inner": 1}}`: nil,
		`{"consent": {"allow": false}, "old": null}`:                      {"Consent.allow", "old"},
		`{"users": {"ann@example.com": [{"allow": 1}, {"allow": 2}]}}`:    {"Users.*.*.allow"},
		`{"consent": {"ann@example.com": true}}`:                          {"Consent.*"},
		`{"Secret": "", "internal": "", "Stamp": {}, "Inner": 1, "-": 1}`: {"*", "Inner", "Secret", "Stamp", "internal"},
		`{"größe_2": 1, "2nd": 1, "": 1}`:                                 {"*", "größe_2"},
		`{"` + strings.Repeat("a", 65) + `": 1}`:                          {"*"},
		`not JSON`:                                                        nil,
	} {
		require.Equal(t, want, DroppedFields([]byte(stored), reflect.TypeOf(&account{internal: ""})), stored)
	}
}
