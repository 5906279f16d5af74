package pebblerows

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

func TestBufferTables_aSyncedTableSurvivesACrashWhole(t *testing.T) {
	for name, sync := range map[string]func(vfs.File) error{"Sync": vfs.File.Sync, "SyncData": vfs.File.SyncData} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewCrashableMem()
			f, err := BufferTables(disk).Create("1.sst", vfs.WriteCategoryUnspecified)
			require.NoError(t, err)
			for range 3 {
				_, err = f.Write(make([]byte, writeBytes/2))
				require.NoError(t, err)
			}
			require.NoError(t, sync(f))
			dir, err := disk.OpenDir("")
			require.NoError(t, err)
			require.NoError(t, dir.Sync())

			info, err := disk.CrashClone(vfs.CrashCloneCfg{}).Stat("1.sst")
			require.NoError(t, err)
			require.EqualValues(t, 3*writeBytes/2, info.Size())
		})
	}
}
