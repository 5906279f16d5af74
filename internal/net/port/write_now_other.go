//go:build !unix

package port

type nowWriter struct{}

// WriteNow leaves everything to Write.
func (c *Conn) WriteNow([]byte) int { return 0 }
