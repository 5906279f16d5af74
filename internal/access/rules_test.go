package access

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRules_matchWholeValuesOfClaims(t *testing.T) {
	var claims map[string]any
	require.NoError(t, json.Unmarshal([]byte(`{"sub":"not admin","scope":"a b","groups":[{},"ops"],"k.io":{"ns":"shop"}}`), &claims))
	for rule, want := range map[string]int{"sub=not admin": 1, "sub=admin": 0, "scope=b": 1, "groups=ops": 1, "groups=op": 0, "k.io.ns=shop": 1, "ns=shop": 0} {
		claim, value, _ := strings.Cut(rule, "=")
		require.Len(t, Rules{{Claim: claim, Value: value}, {Certificate: "*"}}.ForClaims(claims), want, rule)
	}
	require.Empty(t, Rules{{Claim: "sub", Value: "x"}}.ForCertificate(""))
}

func TestRules_findAScopeAmongSeveral(t *testing.T) {
	for claim, want := range map[string]int{"scope": 1, "scp": 1, "name": 0} {
		require.Len(t, Rules{{Claim: claim, Value: "work"}}.ForClaims(map[string]any{claim: "read work"}), want, claim)
	}
}
