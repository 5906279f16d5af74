package access

import (
	"crypto/sha256"
	"strings"
	"testing"
	"time"
)

func FuzzPortKey(f *testing.F) {
	id, key, _ := NewKey(strings.NewReader(strings.Repeat("x", keyIDBytes+keySecretBytes)))
	d := NewDirectory([]Entry{{ID: id, Hash: sha256.Sum256([]byte(key))}}, time.Time{}, nil)
	f.Add(key)
	f.Fuzz(func(t *testing.T, text string) {
		if known := d.ByKey(text) != nil; known != (text == key) {
			t.Fatalf("%q is known: %v", text, known)
		}
	})
}
