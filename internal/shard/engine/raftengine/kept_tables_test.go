package raftengine

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

func TestKeptTables_serveOnlyTheSameTableOfTheSameOrigin(t *testing.T) {
	k := &keptTables{fs: vfs.NewMem(), dir: keptDir}
	table := streamFile{tableName(1), 1}
	require.NoError(t, k.fs.MkdirAll("first", 0o700))
	require.NoError(t, k.fs.MkdirAll("second", 0o700))
	require.NoError(t, k.resume(&streamHeader{Origin: "a"}, "first"))
	for _, f := range []streamFile{table, {"MANIFEST-000001", 1}} {
		require.NoError(t, writeFile(k.fs, "first", f.Name, []byte{1}))
		k.add("first", f)
	}
	require.Equal(t, []string{table.Name}, k.names("a"))
	require.Empty(t, k.names("b"))

	require.Error(t, k.resume(&streamHeader{Origin: "b", Omitted: []streamFile{table}}, "second"))
	require.Error(t, k.resume(&streamHeader{Origin: "a", Omitted: []streamFile{{table.Name, 2}}}, "second"))
	require.NoError(t, k.resume(&streamHeader{Origin: "a", Omitted: []streamFile{table}}, "second"))
	require.True(t, exists(k.fs, k.fs.PathJoin("second", table.Name)))

	require.NoError(t, k.resume(&streamHeader{Origin: "b"}, "third"))
	require.False(t, exists(k.fs, k.fs.PathJoin(keptDir, table.Name)))
}
