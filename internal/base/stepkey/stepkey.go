package stepkey

import (
	"crypto/sha1"
	"encoding/base64"
	"fmt"
	"strings"
)

const keyLength = 36

// Key returns the idempotency key of a step, which is a UUID of version 5. identity is the step's name, or its former name.
func Key(task [16]byte, epoch int32, identity string) string {
	h := sha1.Sum(fmt.Appendf(task[:], "%d:%s", epoch, identity))
	h[6] = h[6]&0x0f | 0x50
	h[8] = h[8]&0x3f | 0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", h[:4], h[4:6], h[6:8], h[8:10], h[10:16])
}

// Address names one wait of one task, and one of the signals that it waits for.
type Address struct {
	// Key and Identity are those of the wait.
	Key, Identity, Signal string
}

// String returns the address in a form that needs no escapes in a URL.
func (a Address) String() string {
	text := a.Key + "." + base64.RawURLEncoding.EncodeToString([]byte(a.Identity))
	if a.Signal != a.Identity {
		text += "." + base64.RawURLEncoding.EncodeToString([]byte(a.Signal))
	}
	return text
}

// Parse reverses String.
func Parse(text string) (_ Address, ok bool) {
	parts := strings.SplitN(text, ".", 4)
	if len(parts) < 2 || len(parts) > 3 || len(parts[0]) != keyLength {
		return Address{}, false
	}
	var names []string
	for _, part := range parts[1:] {
		name, err := base64.RawURLEncoding.Strict().DecodeString(part)
		if err != nil || len(name) == 0 {
			return Address{}, false
		}
		names = append(names, string(name))
	}
	return Address{Key: parts[0], Identity: names[0], Signal: names[len(names)-1]}, true
}
