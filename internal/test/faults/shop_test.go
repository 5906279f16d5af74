//go:build linux

package main

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestShopFaults_areChosenByName(t *testing.T) {
	names := func(name, engine string, seed uint64) (names []string) {
		faults, err := chooseShopFaults(name, engine, seed)
		require.NoError(t, err)
		for _, f := range faults {
			names = append(names, f.name)
		}
		return names
	}
	assert.Empty(t, names("none", onRaft, 1))
	assert.Equal(t, []string{"deploys", "kills"}, names("deploys,kills", onRaft, 1))
	assert.Len(t, names("week", onRaft, 2), len(shopFaults))
	assert.Equal(t, names("week", onRaft, 2), names("week", onRaft, 2))
	assert.NotEqual(t, names("week", onRaft, 2), names("week", onRaft, 4))
	assert.NotContains(t, names("week", onRaft, 1), workerKills)
	assert.ElementsMatch(t, []string{"pauses", lostAnswers, "kills", "replace", "resize", wrongClock, deafNode}, names("cluster", onPostgres, 1))

	for _, name := range []string{"", "kill", "kills,", "replace,replace", fullVolume} {
		_, err := chooseShopFaults(name, onPostgres, 1)
		assert.Error(t, err, name)
	}
}
