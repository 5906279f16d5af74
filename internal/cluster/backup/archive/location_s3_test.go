package archive

import (
	"flag"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/s3test"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var withS3 = flag.Bool("s3", false, "test S3 against SeaweedFS, whose program weed must be on PATH")

func inS3(t *testing.T, name string, env map[string]string) *Archive {
	env["AWS_EC2_METADATA_DISABLED"] = "true"
	l, err := Locate(name, func(name string) string { return env[name] }, func(text string) { t.Log(text) })
	require.NoError(t, err)
	return &Archive{Location: l, partBytes: 256}
}

func TestS3_keepsBackupsApartByPrefixAndNamesItsErrors(t *testing.T) {
	if !*withS3 {
		tier.LeaveTo(t, "backups")
	}
	env := s3test.Start(t, "backups")
	// One prefix begins with the other. The first has more objects than one page of a list.
	a, neighbour := inS3(t, "s3://backups/a b/ü", env), inS3(t, "s3://backups/a b/ü2", env)
	a.Key = newKey(t)
	tb, other := newTable(1, 2500), newTable(2, 10)
	first, kept := tb.backUp(t, a), other.backUp(t, neighbour)
	for i := range uint32(100) {
		tb.put(i)
	}
	second := tb.backUp(t, a)
	assert.Less(t, second.Added, first.Added/2)
	release, err := a.Pin(t.Context(), first)
	require.NoError(t, err)
	assert.Len(t, prune(t, a, Retention{Last: 1}), 2)
	release()
	p, err := a.Prune(t.Context(), Retention{Last: 1}, false)
	require.NoError(t, err)
	assert.Positive(t, p.Files)
	requireRows(t, a, second.ID, tb.list())
	requireRows(t, neighbour, kept.ID, other.list())

	require.NoError(t, a.Location.Delete(t.Context(), second.Index[0].path(a.Key)))
	assert.ErrorIs(t, a.Verify(t.Context(), second), ErrDamaged)
	_, err = a.Get(t.Context(), first.ID)
	assert.ErrorIs(t, err, ErrNotFound)
	_, err = inS3(t, "s3://missing", env).List(t.Context())
	assert.ErrorContains(t, err, "bucket missing does not exist")
	env["AWS_SECRET_ACCESS_KEY"] = "wrong"
	_, err = inS3(t, "s3://backups", env).List(t.Context())
	assert.ErrorContains(t, err, "check AWS_ACCESS_KEY_ID")
}
