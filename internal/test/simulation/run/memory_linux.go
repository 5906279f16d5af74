package main

import "syscall"

// memoryLimit ends a run in which a loop allocates without ever letting time pass.
const memoryLimit = 3 << 30

func limitMemory() error {
	return syscall.Setrlimit(syscall.RLIMIT_DATA, &syscall.Rlimit{Cur: memoryLimit, Max: memoryLimit})
}
