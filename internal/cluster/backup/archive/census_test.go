package archive

import (
	"context"
	"crypto/rand"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestCensus_needsTheKeyAndIsLeftOutIfTooLarge(t *testing.T) {
	a, _ := inMemory(newKey(t))
	counts := map[string]int64{"payroll": 5}
	create := func() *Manifest {
		m, err := a.Create(t.Context(), false, func(context.Context, func([]byte) error) (Source, Counts, error) {
			return Source{}, Counts{ByQueue: counts}, nil
		})
		require.NoError(t, err)
		m, err = a.Get(t.Context(), m.ID)
		require.NoError(t, err)
		return m
	}
	m := create()
	assert.Equal(t, counts, a.Census(m))
	assert.Nil(t, new(Archive).Census(m))
	assert.NotContains(t, string(m.body)+string(m.Census), "payroll")

	for range 20_000 {
		counts[rand.Text()] = 1
	}
	assert.Nil(t, a.Census(create()))
}
