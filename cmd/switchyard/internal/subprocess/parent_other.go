//go:build !linux

package subprocess

import "syscall"

// Only Linux can end a process together with its parent.

func dieWithParent(*syscall.SysProcAttr) {}

func holdThread() (release func()) { return func() {} }
