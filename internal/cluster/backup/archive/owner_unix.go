//go:build unix

package archive

import (
	"os"
	"path/filepath"
	"syscall"
)

// keepOwner gives an entry that root has just made to the owner of its directory, whose next backup needs it.
func keepOwner(path string) {
	if os.Geteuid() != 0 {
		return
	}
	// The owner could swap the directory for a link, so both steps use one handle.
	dir, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return
	}
	defer dir.Close()
	if info, err := dir.Stat("."); err == nil {
		if owner, ok := info.Sys().(*syscall.Stat_t); ok && owner.Uid != 0 {
			_ = dir.Lchown(filepath.Base(path), int(owner.Uid), int(owner.Gid)) // Some mounts choose the owner themselves.
		}
	}
}
