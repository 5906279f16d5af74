package values

import (
	"context"
	"crypto/cipher"
	"crypto/rand"
	"fmt"
	"slices"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
)

const saltBytes = 16

// encryption2 is version 2 of the encryption. It derives a key for each value.
type encryption2 struct {
	*keyring
	tenants *tenantKeys // nil without tenants
}

func (e encryption2) Name() string                   { return envelope.Encryption2 }
func (e encryption2) OtherVersion() valuecodec.Codec { return encryption{e.keyring} }
func (e encryption2) HasTenants() bool               { return e.tenants != nil }

func (e encryption2) Encode(context.Context, []byte) ([]byte, error) {
	return nil, fmt.Errorf("%w: version 2 must know its role; a codec that wraps it has to pass EncodeFor on", switchyard.ErrInvalidEnvelope)
}

func (e encryption2) EncodeFor(ctx context.Context, data []byte, info switchyard.ValueInfo) ([]byte, error) {
	tenant, err := e.tenants.owner(info)
	if err != nil {
		return nil, err
	}
	k, err := e.key(ctx, tenant, "")
	if err != nil {
		return nil, err
	}
	salt := make([]byte, saltBytes)
	_, _ = rand.Read(salt) // It never fails.
	gcm, err := k.forValue(salt)
	if err != nil {
		return nil, err
	}
	header := append(envelope.Header{Role: string(info.Role), Tenant: tenant, KeyID: k.id()}.Append(nil), salt...)
	out := make([]byte, 0, len(header)+len(data)+gcm.Overhead())
	return gcm.Seal(append(out, header...), nil, data, header), nil
}

func (e encryption2) Decode(ctx context.Context, data []byte) ([]byte, error) {
	header, rest, ok := envelope.CutHeader(data)
	if !ok || len(rest) < saltBytes {
		return nil, fmt.Errorf("%w: its header is damaged", switchyard.ErrInvalidEnvelope)
	}
	k, err := e.key(ctx, header.Tenant, header.KeyID)
	if err != nil {
		return nil, err
	}
	gcm, err := k.forValue(rest[:saltBytes])
	if err != nil {
		return nil, err
	}
	sealed := rest[saltBytes:]
	plain, err := gcm.Open(nil, nil, sealed, data[:len(data)-len(sealed)])
	if err != nil {
		return nil, errForged(header.KeyID)
	}
	return plain, nil
}

// key returns a tenant's key, or a shared one. An empty ID stands for the current key.
func (e encryption2) key(ctx context.Context, tenant, id string) (*key, error) {
	if tenant != "" {
		return e.tenants.key(ctx, tenant, id)
	}
	if k := findKey(e.keys, id); k != nil {
		return k, nil
	}
	return nil, errMissingKey(id)
}

func (k *key) forValue(salt []byte) (cipher.AEAD, error) {
	return newCipher(mac(k.secret, slices.Concat([]byte("switchyard encryption 2"), salt)))
}
