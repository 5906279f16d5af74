package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChoose_hasFullTasksOnlyIfTheBaseHasThem(t *testing.T) {
	all, err := choose("", true)
	require.NoError(t, err)
	require.Equal(t, scenarios, all)

	bare, err := choose("", false)
	require.NoError(t, err)
	require.NotEmpty(t, bare)
	for _, s := range bare {
		require.NotContains(t, s.title, "full")
	}

	_, err = choose("adders,full-adders-3", false)
	require.ErrorContains(t, err, "full-adders-3 needs a base")
}
