package system

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"testing"
	"time"
)

func TestNetwork_carriesAndCountsEachByteOnce(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, delay := range []time.Duration{0, time.Millisecond} {
		echo, err := net.Listen("tcp", "127.0.0.1:0")
		check(err)
		defer echo.Close()
		go func() {
			if c, err := echo.Accept(); err == nil {
				defer c.Close()
				_, _ = io.Copy(c, c)
			}
		}()
		n := &Network{Delay: delay}
		defer n.Close()
		addr, err := n.join(echo.Addr().String())
		check(err)
		c, err := dial(t.Context(), addr, nil)
		check(err)
		const size = 1 << 20
		sent, got := make([]byte, size), make([]byte, size)
		rand.Read(sent)
		go c.Write(sent)
		_, err = io.ReadFull(c, got)
		check(err)
		counted, err := n.Bytes()
		check(err)
		if !bytes.Equal(sent, got) || counted < 2*size || counted > 3*size {
			t.Errorf("delay %v: counted %d bytes for an echo of %d; intact: %v", delay, counted, size, bytes.Equal(sent, got))
		}
	}
}
