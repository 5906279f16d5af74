//go:build unix

package wal

import "syscall"

func (f osFile) hasOneLink() bool {
	var st syscall.Stat_t
	return syscall.Fstat(int(f.Fd()), &st) == nil && st.Nlink == 1
}
