package values_test

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
	"github.com/switchyard-dev/switchyard/values"
)

var (
	oldKey = "old:" + strings.Repeat("A", 43) + "="
	newKey = "new:" + strings.Repeat("E", 43) + "="
)

func encryption(t *testing.T, keys string) switchyard.ValueCodec {
	codec, err := values.Encryption(keys, values.EncryptionOptions{})
	require.NoError(t, err)
	return codec
}

func TestCodecs_agreeWithTheSharedVectors(t *testing.T) {
	var vectors struct {
		Keys    string
		Tenants map[string]string
		Store   map[string][]byte
		Signal  struct {
			Task, Name, JSON string
			Digests          []string
		}
		Child struct {
			Plain string
			Keyed []string
		}
		Values []struct {
			Name, Format, Data, Error string
			Stored                    json.RawMessage
		}
	}
	file, err := os.ReadFile("../internal/test/conformance/testdata/envelopes.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(file, &vectors))
	store := values.Directory(t.TempDir())
	for name, data := range vectors.Store {
		require.NoError(t, store.Put(t.Context(), name, data))
	}
	tenants := &values.Tenants{Keys: func(_ context.Context, tenant string) (string, error) { return vectors.Tenants[tenant], nil }}
	codec, err := values.Encryption(vectors.Keys, values.EncryptionOptions{Tenants: tenants})
	require.NoError(t, err)
	chain := valuecodec.Chain{codec, values.Offload(store, values.OffloadOptions{})}
	const asJSON = v1.PayloadFormat_PAYLOAD_FORMAT_JSON
	for _, v := range vectors.Values {
		got, err := chain.Decode(t.Context(), valuecodec.Value{Data: v.Stored, Format: asJSON}, api.RolePayload)
		if v.Error != "" {
			require.Error(t, err, v.Name)
			require.Equal(t, v.Error != switchyard.FailureValueUnavailable, errors.Is(err, switchyard.ErrInvalidEnvelope), v.Name)
			require.Equal(t, v.Error == switchyard.FailureKeyDestroyed, errors.Is(err, switchyard.ErrKeyDestroyed), v.Name)
			continue
		}
		require.NoError(t, err, v.Name)
		require.Equal(t, v.Data, string(got.Data), v.Name)
		require.Equal(t, v.Format, switchyard.Format(got.Format).String(), v.Name)
	}

	s := vectors.Signal
	stored, err := chain.EncodeSignal(t.Context(), s.Name, valuecodec.Value{Data: []byte(" " + s.JSON), Format: asJSON}, api.ValueInfo{Role: api.RoleSignal, ID: strings.ToUpper(s.Task)})
	require.NoError(t, err)
	e, _ := envelope.Parse(stored.Data)
	require.Equal(t, s.Digests, e.Digests)

	plain := []string{vectors.Child.Plain}
	require.Equal(t, vectors.Child.Keyed[:1], chain.KeyChildDigests(plain, nil))
	for _, recorded := range vectors.Child.Keyed {
		require.Equal(t, []string{recorded}, chain.KeyChildDigests(plain, []*v1.Step{{Digest: &recorded}}))
		require.Error(t, valuecodec.Chain{encryption(t, oldKey)}.CheckChildDigest(recorded))
	}
}

func TestEncryption_namesBadKeysWithoutQuotingThem(t *testing.T) {
	for keys, want := range map[string]string{
		"# nothing\n":              "there is no key",
		oldKey[4:]:                 "key 1 must have the form",
		newKey + "," + oldKey[:20]: "key 2 must be 32 bytes",
		oldKey + "\r\n" + oldKey:   "key 2 has the ID of an earlier one",
	} {
		_, err := values.Encryption(keys, values.EncryptionOptions{})
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "AAAA")
	}
}

func TestDial_refusesToOffloadBeforeEncrypting(t *testing.T) {
	offload := values.Offload(values.Directory(t.TempDir()), values.OffloadOptions{})
	_, err := switchyard.Dial("127.0.0.1:0", switchyard.WithValueCodecs(offload, encryption(t, oldKey)))
	require.ErrorContains(t, err, "encryption must come before offloading")
}
