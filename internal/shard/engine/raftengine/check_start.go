package raftengine

import (
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// CheckStart returns why Open would refuse a directory before it looks at the data. It only reads, so the node may be
// running. alone says that no other member could replace a lost meta.json.
func CheckStart(dir string, alone bool) error {
	if _, err := os.Stat(filepath.Join(dir, heldBackName)); err == nil {
		return checkHeldBack(vfs.Default, dir)
	}
	if log, _ := os.ReadDir(filepath.Join(dir, logDir)); alone && len(log) > 0 {
		if damage := CheckMeta(dir); damage != "" {
			return badDirectory(dir, "%s; see docs/recovery.md", damage)
		}
	}
	return nil
}
