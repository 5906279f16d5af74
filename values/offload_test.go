package values_test

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/values"
)

var someName = []byte(strings.Repeat("0", 64))

// answering is a store whose calls end with the error of a function.
type answering func(ctx context.Context) error

func (f answering) Put(ctx context.Context, _ string, _ []byte) error { return f(ctx) }
func (f answering) Get(ctx context.Context, _ string) ([]byte, error) { return nil, f(ctx) }

func TestOffload_endsTheContextOfACallThatStalls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ended := make(chan error)
		codec := values.Offload(answering(func(ctx context.Context) error {
			<-ctx.Done()
			ended <- ctx.Err()
			return nil
		}), values.OffloadOptions{Above: 1})
		_, err := codec.Encode(t.Context(), someName)
		require.ErrorContains(t, err, "has not answered")
		require.Error(t, <-ended)
		_, err = codec.Decode(t.Context(), someName)
		require.ErrorContains(t, err, "has not answered")
		require.Error(t, <-ended)
	})
}

func TestOffload_takesOnlyAnErrorAboutTheValueForItsLoss(t *testing.T) {
	isLost := func(store values.Store) bool {
		_, err := values.Offload(store, values.OffloadOptions{}).Decode(t.Context(), someName)
		require.Error(t, err)
		return errors.Is(err, valuecodec.ErrMissing)
	}
	failing := func(err error) values.Store { return answering(func(context.Context) error { return err }) }
	require.True(t, isLost(values.Directory(t.TempDir())))
	require.True(t, isLost(failing(fs.ErrNotExist)))
	require.True(t, isLost(failing(nil)))
	require.False(t, isLost(values.Directory(filepath.Join(t.TempDir(), "not mounted"))))
	require.False(t, isLost(failing(fs.ErrPermission)))
}
