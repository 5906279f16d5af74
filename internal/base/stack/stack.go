package stack

// Grow makes the calling goroutine's stack at least 16 KiB large. Call it first thing in the goroutine.
func Grow() { grow(false) }

// grow has a frame that does not fit into 8 KiB. The runtime makes room for all of a frame on entry, even for a branch that is not taken.
//
//go:noinline
func grow(never bool) {
	if never {
		var frame [8 << 10]byte
		keep(&frame)
	}
}

//go:noinline
func keep(*[8 << 10]byte) {}
