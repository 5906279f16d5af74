//go:build unix

package port

import "syscall"

// nowWriter writes to a socket without waiting for room.
type nowWriter struct {
	socket syscall.RawConn
	try    func(fd uintptr) bool // made once, to spare each write an allocation
	data   []byte
	n      int
}

// WriteNow writes as much of p as the kernel takes at once, which is nothing with TLS or after an error. The caller writes the rest
// with Write. No other write may be in progress.
func (c *Conn) WriteNow(p []byte) int {
	w := &c.now
	if w.socket == nil {
		socket, ok := c.Conn.(syscall.Conn)
		if !ok {
			return 0
		}
		var err error
		if w.socket, err = socket.SyscallConn(); err != nil {
			return 0
		}
		w.try = func(fd uintptr) bool {
			w.n, _ = syscall.Write(int(fd), w.data)
			return true
		}
	}
	w.data, w.n = p, 0
	_ = w.socket.Write(w.try) // Write will find the error too.
	w.data = nil
	return max(w.n, 0)
}
