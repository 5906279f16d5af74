package values_test

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/values"
)

func chainWith(t *testing.T, opts values.EncryptionOptions) valuecodec.Chain {
	codec, err := values.Encryption(oldKey, opts)
	require.NoError(t, err)
	return valuecodec.Chain{codec}
}

func sameKey(context.Context, string) (string, error) { return newKey, nil }

var plain = valuecodec.Value{Data: []byte("secret")}

func TestEncryption_readsBothVersionsEvenIfItRefusesPlainValues(t *testing.T) {
	for _, written := range []int{1, 2} {
		stored, err := chainWith(t, values.EncryptionOptions{Version: written}).Encode(t.Context(), plain, api.ValueInfo{Role: api.RoleStep})
		require.NoError(t, err)
		got, err := chainWith(t, values.EncryptionOptions{Version: 3 - written, RefusePlain: true}).Decode(t.Context(), stored, api.RoleStep)
		require.NoError(t, err)
		require.Equal(t, plain, got)
	}
}

func TestEncryption_refusesOptionsThatCannotWork(t *testing.T) {
	for want, opts := range map[string]values.EncryptionOptions{
		"must be 1 or 2":   {Version: 3},
		"need version 2":   {Version: 1, Tenants: &values.Tenants{Keys: sameKey}},
		"needs a function": {Tenants: &values.Tenants{}},
	} {
		_, err := values.Encryption(oldKey, opts)
		require.ErrorContains(t, err, want)
	}
}

func TestTenants_callersShareAnAnswerUntilItExpires(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		chain := chainWith(t, values.EncryptionOptions{Tenants: &values.Tenants{Keys: func(context.Context, string) (string, error) {
			time.Sleep(time.Second)
			if calls.Add(1) > 1 {
				return "", switchyard.ErrKeyDestroyed
			}
			return newKey, nil
		}}})
		encode := func() error {
			_, err := chain.Encode(t.Context(), plain, api.ValueInfo{Role: api.RolePayload, FairnessKey: "acme"})
			return err
		}
		errs := make([]error, 10)
		var callers sync.WaitGroup
		for i := range errs {
			callers.Go(func() { errs[i] = encode() })
		}
		callers.Wait()
		require.Equal(t, make([]error, 10), errs)
		time.Sleep(time.Minute)
		require.ErrorIs(t, encode(), switchyard.ErrKeyDestroyed)
		require.ErrorIs(t, encode(), switchyard.ErrInvalidEnvelope)
		require.EqualValues(t, 2, calls.Load())
	})
}

func TestTenants_refuseANameThatDoesNotFit(t *testing.T) {
	chain := chainWith(t, values.EncryptionOptions{Tenants: &values.Tenants{Keys: sameKey}})
	for _, tenant := range []string{strings.Repeat("x", 256), "\xff"} {
		_, err := chain.Encode(t.Context(), plain, api.ValueInfo{Role: api.RolePayload, FairnessKey: tenant})
		require.ErrorIs(t, err, switchyard.ErrInvalidEnvelope)
	}
}

func TestReceiver_isLookedUpOnlyForTenantsAndNeverWithoutItsContent(t *testing.T) {
	withheld := func(context.Context, *v1.GetTaskRequest) (*v1.GetTaskResponse, error) {
		return &v1.GetTaskResponse{Task: &v1.Task{ContentWithheld: new(true)}}, nil
	}
	_, err := chainWith(t, values.EncryptionOptions{Version: 2}).Receiver(t.Context(), api.RoleSignal, &v1.GetTaskRequest{}, withheld)
	require.NoError(t, err)
	tenants := chainWith(t, values.EncryptionOptions{Tenants: &values.Tenants{Keys: sameKey}})
	_, err = tenants.Receiver(t.Context(), api.RoleSignal, &v1.GetTaskRequest{}, withheld)
	require.Equal(t, reason.AccessDenied, reason.Of(err))
}
