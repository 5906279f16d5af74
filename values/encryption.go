package values

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
)

// EncryptionOptions are the settings of Encryption.
type EncryptionOptions struct {
	// RefusePlain makes values that are not encrypted an error, and their tasks dead.
	RefusePlain bool
}

// Encryption returns a codec that encrypts with AES-256-GCM. keys has entries of
// the form ID:BASE64, separated by line breaks or commas, with 32 random bytes in
// each. The first key encrypts, and all of them decrypt.
func Encryption(keys string, opts EncryptionOptions) (switchyard.ValueCodec, error) {
	parsed, err := parseKeys(keys)
	if err != nil {
		return nil, fmt.Errorf("invalid encryption keys: %w", err)
	}
	return &encryption{keys: parsed, required: opts.RefusePlain}, nil
}

type encryption struct {
	keys     []*key
	required bool
}

func (e *encryption) Name() string   { return envelope.Encryption }
func (e *encryption) Required() bool { return e.required }

// String keeps the keys out of logs.
func (e *encryption) String() string { return e.Name() }

func (e *encryption) Encode(_ context.Context, data []byte) ([]byte, error) {
	k := e.keys[0]
	out := make([]byte, 0, len(k.header)+len(data)+k.cipher.Overhead())
	return k.cipher.Seal(append(out, k.header...), nil, data, k.header), nil
}

func (e *encryption) Decode(_ context.Context, data []byte) ([]byte, error) {
	id, ok := envelope.KeyID(data)
	if !ok {
		return nil, fmt.Errorf("%w: it names no key", switchyard.ErrInvalidEnvelope)
	}
	for _, k := range e.keys {
		sealed, isItsKey := bytes.CutPrefix(data, k.header)
		if !isItsKey {
			continue
		}
		plain, err := k.cipher.Open(nil, nil, sealed, k.header)
		if err != nil {
			return nil, fmt.Errorf("%w: it fails authentication; it was changed, or encrypted with another key of the ID %q", switchyard.ErrInvalidEnvelope, id)
		}
		return plain, nil
	}
	return nil, fmt.Errorf("it needs the key %.64q, which this client does not have", id)
}

func (e *encryption) Digests(data []byte) []string {
	const digestBytes = 12
	digests := make([]string, len(e.keys))
	for i, k := range e.keys {
		digests[i] = base64.RawURLEncoding.EncodeToString(mac(k.digestKey, data)[:digestBytes])
	}
	return digests
}
