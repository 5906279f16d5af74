package values

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/input"
)

const (
	keyBytes = 32
	maxKeys  = 16
)

type key struct {
	// header is the length of the ID, and the ID.
	header    []byte
	secret    []byte
	cipher    cipher.AEAD
	digestKey []byte
}

func (k *key) id() string { return string(k.header[1:]) }

// findKey returns the key with an ID, or nil. An empty ID stands for the first.
func findKey(keys []*key, id string) *key {
	for _, k := range keys {
		if id == "" || k.id() == id {
			return k
		}
	}
	return nil
}

// parseKeys never quotes its input in an error, since any part of it may be a secret.
func parseKeys(text string) (keys []*key, _ error) {
	text, err := input.Text([]byte(text))
	if err != nil {
		return nil, err
	}
	for i, entry := range entriesOf(text) {
		k, err := parseKey(entry)
		if err != nil {
			return nil, fmt.Errorf("key %d %w", i+1, err)
		}
		if slices.ContainsFunc(keys, func(other *key) bool { return bytes.Equal(other.header, k.header) }) {
			return nil, fmt.Errorf("key %d has the ID of an earlier one", i+1)
		}
		if i == maxKeys {
			return nil, fmt.Errorf("there are more than %d keys", maxKeys)
		}
		keys = append(keys, k)
	}
	if len(keys) == 0 {
		return nil, errors.New("there is no key; write each as ID:BASE64")
	}
	return keys, nil
}

func entriesOf(text string) (entries []string) {
	for line := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '\n' || r == '\r' }) {
		line, _, _ = strings.Cut(line, "#")
		for entry := range strings.SplitSeq(line, ",") {
			if strings.TrimSpace(entry) != "" {
				entries = append(entries, entry)
			}
		}
	}
	return entries
}

func parseKey(entry string) (*key, error) {
	id, encoded, found := strings.Cut(entry, ":")
	id = strings.TrimSpace(id)
	if !found || !envelope.ValidName(id) {
		return nil, errors.New("must have the form ID:BASE64, with an ID of 1 to 64 letters, digits, dots, hyphens and underscores")
	}
	secret, err := base64.StdEncoding.DecodeString(strings.TrimSpace(encoded))
	if err != nil || len(secret) != keyBytes {
		return nil, fmt.Errorf(`must be %d bytes in base64, as "openssl rand -base64 %[1]d" prints them`, keyBytes)
	}
	gcm, err := newCipher(mac(secret, []byte("switchyard encryption")))
	if err != nil {
		return nil, err
	}
	return &key{header: append([]byte{byte(len(id))}, id...), secret: secret, cipher: gcm, digestKey: mac(secret, []byte("switchyard digest"))}, nil
}

func newCipher(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func mac(key, data []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write(data)
	return h.Sum(nil)
}
