package rows

// Arena copies bodies into large pieces of memory, which saves an allocation for each. A piece stays in memory as long
// as one of its bodies does. That is acceptable, because tasks that are read together are handed out at about the same
// time.
type Arena struct{ free []byte }

// Copy returns a copy of b.
func (a *Arena) Copy(b []byte) []byte {
	if len(b) > len(a.free) {
		a.free = make([]byte, max(64<<10, len(b)))
	}
	// The capacity is limited, so that appending to one copy cannot overwrite the next.
	c := a.free[:len(b):len(b)]
	copy(c, b)
	a.free = a.free[len(b):]
	return c
}
