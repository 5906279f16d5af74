package archive

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
)

// minKeyLength is the fewest characters of a key. It is used as it is, so it must be random and not a password.
const minKeyLength = 32

// plain stands for the ID of the key where there is none.
const plain = "plain"

// Key encrypts blobs with AES-256-GCM, and names them with HMAC-SHA-256. A nil key does not encrypt, and names with SHA-256.
type Key struct {
	id   string
	mac  []byte
	aead cipher.AEAD
}

// NewKeyText returns the text of a new key.
func NewKeyText() string { return "sybk_" + rand.Text() + rand.Text() }

// ParseKey reads the text of a key. Spaces and line ends around it do not count.
func ParseKey(text string) (*Key, error) {
	if text = strings.TrimSpace(text); len(text) < minKeyLength || strings.ContainsAny(text, "\r\n") {
		return nil, fmt.Errorf("a key is one line of at least %d random characters", minKeyLength)
	}
	material, err := hkdf.Key(sha256.New, []byte(text), nil, "switchyard backup 1", 32+32+8)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(material[:32])
	if err != nil {
		return nil, err
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	return &Key{id: hex.EncodeToString(material[64:]), mac: material[32:64], aead: aead}, err
}

// ID tells keys apart, and reveals nothing about them.
func (k *Key) ID() string {
	if k == nil {
		return plain
	}
	return k.id
}

func (k *Key) sum(data []byte) string {
	h := sha256.New()
	if k != nil {
		h = hmac.New(sha256.New, k.mac)
	}
	h.Write(data)
	return hex.EncodeToString(h.Sum(nil))
}

func (k *Key) seal(data []byte) []byte {
	if k == nil {
		return data
	}
	return k.aead.Seal(nil, nil, data, nil)
}

func (k *Key) open(data []byte) ([]byte, error) {
	if k == nil {
		return data, nil
	}
	return k.aead.Open(nil, nil, data, nil)
}
