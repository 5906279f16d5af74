//go:build !linux

package backupcmd

func yield() {}
