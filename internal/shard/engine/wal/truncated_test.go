package wal

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheck_saysHowFarTheLogReachedBehindTheDamage(t *testing.T) {
	dir := t.TempDir()
	l, _, err := Open(dir, Options{SegmentBytes: MinSegmentBytes})
	require.NoError(t, err)
	store(t, l, 1, 80, 150)
	require.NoError(t, l.Close())
	r, err := Check(dir, nil)
	require.NoError(t, err)
	require.Greater(t, len(r.Segments), 2)
	s := r.Segments[0]
	b, err := os.ReadFile(s.File)
	require.NoError(t, err)
	b[s.FirstFrame] ^= 1
	require.NoError(t, os.WriteFile(s.File, b, 0o600))

	r, err = Check(dir, nil)
	require.NoError(t, err)
	require.EqualValues(t, 80, r.LostTo)
}

func TestRepair_keepsTheReadableFramesOfATruncatedFile(t *testing.T) {
	for name, pick := range map[string]func([]SegmentReport) SegmentReport{
		"a sealed segment": func(all []SegmentReport) SegmentReport { return all[0] },
		"the last segment": func(all []SegmentReport) SegmentReport { return all[len(all)-1] },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			l, _, err := Open(dir, Options{SegmentBytes: MinSegmentBytes})
			require.NoError(t, err)
			store(t, l, 1, 40, 150)
			require.NoError(t, l.Close())
			before, err := Check(dir, nil)
			require.NoError(t, err)
			require.Greater(t, len(before.Segments), 1)
			s := pick(before.Segments)
			require.NoError(t, os.Truncate(s.File, s.End))

			_, err = Repair(dir, nil)
			require.NoError(t, err)
			after, err := Check(dir, nil)
			require.NoError(t, err)
			require.True(t, after.OK, after.Damage)
			require.Equal(t, before.LastIndex, after.LastIndex)
		})
	}
}
