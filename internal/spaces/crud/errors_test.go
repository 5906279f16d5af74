package crud

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/spaces/table"
)

func TestErrors_keepTheirKindByCodeAndBetweenReleases(t *testing.T) {
	for _, kind := range table.Kinds {
		sent := storage.EncodeError(SendError(fmt.Errorf("order 7: %w", kind)))
		text := sent.Text
		sent.Text = "other words"
		require.ErrorIs(t, ReceiveError(storage.DecodeError(sent)), kind)
		sent.Text, sent.Kind = text, ""
		require.ErrorIs(t, ReceiveError(storage.DecodeError(sent)), kind, "earlier releases have only the text")
	}
	own := storage.DecodeError(storage.EncodeError(SendError(errors.New("out of stock"))))
	require.Same(t, own, ReceiveError(own))
}
