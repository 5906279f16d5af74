package subprocess

import (
	"runtime"
	"syscall"
)

// dieWithParent has the kernel kill the command when this process ends, however it ends. Otherwise a command would run
// on beside the next attempt of its task.
func dieWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }

// holdThread keeps the calling goroutine on its thread until release is called. To the kernel, the parent of a process
// is the thread that started it.
func holdThread() (release func()) {
	runtime.LockOSThread()
	return runtime.UnlockOSThread
}
