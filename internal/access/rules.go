package access

import (
	"slices"
	"strings"
)

// Rule gives a grant to certificates with a name, or to tokens with a claim.
type Rule struct {
	// Certificate is the name in a certificate, or a prefix followed by "*".
	Certificate string
	// Claim is the name of a claim, with dots for nested ones. Value is the string that it must be
	// or, if it is a list, contain.
	Claim, Value string
	Grant        Grant
}

// Rules give rights to identities that others vouch for. All rules that match apply.
type Rules []Rule

// ForCertificate returns the grants of a certificate with this name.
func (rules Rules) ForCertificate(name string) (grants []Grant) {
	for _, r := range rules {
		if r.Certificate != "" && matches(r.Certificate, name) {
			grants = append(grants, r.Grant)
		}
	}
	return grants
}

// ForClaims returns the grants of a token with these claims, as encoding/json decodes them.
func (rules Rules) ForClaims(claims map[string]any) (grants []Grant) {
	for _, r := range rules {
		if r.Claim != "" && hasClaim(claims, r.Claim, r.Value) {
			grants = append(grants, r.Grant)
		}
	}
	return grants
}

func hasClaim(claims map[string]any, name, value string) bool {
	switch claim := claims[name].(type) {
	case string:
		// OAuth writes the list of scopes as one string. Entra ID calls it scp.
		return claim == value || (name == "scope" || name == "scp") && slices.Contains(strings.Fields(claim), value)
	case []any:
		return slices.Contains(claim, any(value))
	}
	// Names can contain dots themselves, as in "kubernetes.io.namespace".
	for key, claim := range claims {
		nested, _ := claim.(map[string]any)
		if rest, ok := strings.CutPrefix(name, key+"."); ok && hasClaim(nested, rest, value) {
			return true
		}
	}
	return false
}

// matches reports whether a name is the pattern, or begins with what precedes the pattern's final "*".
func matches(pattern, name string) bool {
	prefix, ok := strings.CutSuffix(pattern, "*")
	return pattern == name || ok && strings.HasPrefix(name, prefix)
}
