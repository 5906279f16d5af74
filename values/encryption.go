package values

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
)

// EncryptionOptions are the settings of Encryption.
type EncryptionOptions struct {
	// RefusePlain makes values that are not encrypted an error, and their tasks dead.
	RefusePlain bool
	// Version is the one to write: 1 or 2. Both are read. The default is 1, or 2 with
	// Tenants. Version 2 authenticates the role of a value, and has no practical limit
	// on the values for one key. Releases before 0.6 cannot read it.
	Version int
	// Tenants gives each tenant keys of its own.
	Tenants *Tenants
}

// Encryption returns a codec that encrypts with AES-256-GCM. keys has entries of
// the form ID:BASE64, separated by line breaks or commas, with 32 random bytes in
// each. The first key encrypts, and all of them decrypt.
func Encryption(keys string, opts EncryptionOptions) (switchyard.ValueCodec, error) {
	parsed, err := parseKeys(keys)
	if err != nil {
		return nil, fmt.Errorf("invalid encryption keys: %w", err)
	}
	shared := &keyring{keys: parsed, required: opts.RefusePlain}
	switch {
	case opts.Version < 0 || opts.Version > 2:
		return nil, fmt.Errorf("the version of the encryption is %d, but must be 1 or 2", opts.Version)
	case opts.Tenants == nil && opts.Version == 2:
		return encryption2{keyring: shared}, nil
	case opts.Tenants == nil:
		return encryption{shared}, nil
	case opts.Version == 1:
		return nil, errors.New("keys for tenants need version 2 of the encryption")
	case opts.Tenants.Keys == nil:
		return nil, errors.New("the option Tenants needs a function in Keys")
	}
	return encryption2{shared, newTenantKeys(*opts.Tenants)}, nil
}

// keyring has the shared keys, and what both versions do with them.
type keyring struct {
	keys     []*key
	required bool
}

func (r *keyring) Required() bool { return r.required }

// String keeps the keys out of logs.
func (r *keyring) String() string { return envelope.Encryption }

func (r *keyring) Digests(data []byte) []string {
	const digestBytes = 12
	digests := make([]string, len(r.keys))
	for i, k := range r.keys {
		digests[i] = base64.RawURLEncoding.EncodeToString(mac(k.digestKey, data)[:digestBytes])
	}
	return digests
}

// encryption is version 1.
type encryption struct{ *keyring }

func (e encryption) Name() string                   { return envelope.Encryption }
func (e encryption) OtherVersion() valuecodec.Codec { return encryption2{keyring: e.keyring} }

func (e encryption) Encode(_ context.Context, data []byte) ([]byte, error) {
	k := e.keys[0]
	out := make([]byte, 0, len(k.header)+len(data)+k.cipher.Overhead())
	return k.cipher.Seal(append(out, k.header...), nil, data, k.header), nil
}

func (e encryption) Decode(_ context.Context, data []byte) ([]byte, error) {
	id, ok := envelope.KeyID(data)
	if !ok {
		return nil, fmt.Errorf("%w: it names no key", switchyard.ErrInvalidEnvelope)
	}
	k := findKey(e.keys, string(id))
	if k == nil {
		return nil, errMissingKey(string(id))
	}
	plain, err := k.cipher.Open(nil, nil, data[len(k.header):], k.header)
	if err != nil {
		return nil, errForged(k.id())
	}
	return plain, nil
}

func errMissingKey(id string) error {
	return fmt.Errorf("it needs the key %.64q, which this client does not have", id)
}

func errForged(id string) error {
	return fmt.Errorf("%w: it fails authentication; it was changed, or encrypted with another key of the ID %q", switchyard.ErrInvalidEnvelope, id)
}
