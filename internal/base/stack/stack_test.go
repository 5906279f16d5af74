package stack

import (
	"testing"
	"unsafe"
)

//go:noinline
func descend(levels int) byte {
	var frame [512]byte
	if frame[levels] = 1; levels == 0 {
		return 0
	}
	return descend(levels-1) + frame[levels/2]
}

func TestGrow_sparesLaterCallsTheMoveOfTheStack(t *testing.T) {
	moved := make(chan bool)
	go func() {
		Grow()
		var local byte
		before := uintptr(unsafe.Pointer(&local))
		descend(16)
		moved <- before != uintptr(unsafe.Pointer(&local))
	}()
	if <-moved {
		t.Error("the stack was moved for 8 KiB of calls")
	}
}
