package access

import (
	"cmp"
	"encoding/base32"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"
)

// KeyPrefix begins every key, so that scanners for secrets find keys that somebody has
// published by mistake.
const KeyPrefix = "swyd_"

// Sizes of a key's parts in bytes, before they are written as text.
const (
	keyIDBytes     = 5
	keySecretBytes = 20
)

// keyText writes the parts: letters and digits only, so that a double click selects a key.
var keyText = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// NewKey makes an API key from random bytes: swyd_ID_SECRETCHECK. The ID names it in lists. Whoever
// knows the secret has its rights, so the server keeps only the key's SHA-256; it has 160 random
// bits, so nobody can try them all. The check at the end tells a typing error from a revoked key.
func NewKey(random io.Reader) (id, text string, err error) {
	b := make([]byte, keyIDBytes+keySecretBytes)
	if _, err := io.ReadFull(random, b); err != nil {
		return "", "", err
	}
	id = keyText.EncodeToString(b[:keyIDBytes])
	text = KeyPrefix + id + "_" + keyText.EncodeToString(b[keyIDBytes:])
	return id, text + check(text), nil
}

// check is what stands at the end of a key.
func check(body string) string {
	return keyText.EncodeToString(binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE([]byte(body))))
}

var errNoKey = errors.New("this is not an API key")

// ParseKey returns the ID of a key, or an error when the text is not one.
func ParseKey(text string) (id string, err error) {
	rest, ok := strings.CutPrefix(text, KeyPrefix)
	if !ok {
		return "", fmt.Errorf("%w: it does not begin with %s", errNoKey, KeyPrefix)
	}
	id, secret, ok := strings.Cut(rest, "_")
	checkLen := keyText.EncodedLen(4)
	if !ok || len(id) != keyText.EncodedLen(keyIDBytes) || len(secret) != keyText.EncodedLen(keySecretBytes)+checkLen {
		return "", fmt.Errorf("%w: wrong length", errNoKey)
	}
	if body := text[:len(text)-checkLen]; check(body) != text[len(body):] {
		return "", fmt.Errorf("%w: invalid character", errNoKey)
	}
	return id, nil
}

// KeyID returns the ID in a text that contains a key, even a truncated one. It takes any other text
// for an ID.
func KeyID(text string) string {
	_, rest, _ := strings.Cut(text, KeyPrefix)
	id, _, _ := strings.Cut(rest, "_")
	return cmp.Or(id, text)
}
