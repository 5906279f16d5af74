// Package tokens verifies the JSON Web Tokens of an OpenID Connect issuer.
//
// It fetches the issuer's keys regularly, so that withdrawn keys stop working, and when a token
// names an unknown key, but never more than once a second. While the issuer is down, the last keys
// stay in use. A token's signature is checked once per fetch, not for every call.
package tokens
