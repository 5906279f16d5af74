package relay

import (
	"bytes"
	"io"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// A direction of a connection holds at most so many chunks of this size.
const (
	mostChunks = 1024
	chunkSize  = 64 << 10
)

// Listen relays a free loopback port to target, until the listener is closed. pass copies one direction of a connection.
// A connection lasts until either end closes it.
func Listen(target string, pass func(to io.Writer, from io.Reader)) (net.Listener, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer near.Close()
				far, err := net.Dial("tcp", target)
				if err != nil {
					return
				}
				go func() {
					defer far.Close()
					pass(far, near)
				}()
				pass(near, far)
			}()
		}
	}()
	return l, nil
}

type chunk struct {
	data []byte
	due  time.Time
}

// Delayed returns a copy that writes each byte so long after reading it. It reads on meanwhile, so delays do not add up.
func Delayed(delay time.Duration) func(to io.Writer, from io.Reader) {
	return func(to io.Writer, from io.Reader) {
		chunks, done := make(chan chunk, mostChunks), make(chan struct{})
		defer close(done)
		go func() {
			defer close(chunks)
			for b := make([]byte, chunkSize); ; {
				n, err := from.Read(b)
				select {
				case chunks <- chunk{bytes.Clone(b[:n]), time.Now().Add(delay)}:
				case <-done:
					return
				}
				if err != nil {
					return
				}
			}
		}()
		_ = deliver(to, chunks) // both ends see the connection close
	}
}

// deliver waits with a timerfd, because an idle Go program sleeps in whole milliseconds.
func deliver(to io.Writer, chunks <-chan chunk) error {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return err
	}
	timer := os.NewFile(uintptr(fd), "timerfd")
	ticks := make([]byte, 8)
	defer timer.Close()
	for c := range chunks {
		if left := time.Until(c.due); left > 0 {
			if err := unix.TimerfdSettime(fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(left))}, nil); err != nil {
				return err
			}
			if _, err := timer.Read(ticks); err != nil {
				return err
			}
		}
		if _, err := to.Write(c.data); err != nil {
			return err
		}
	}
	return nil
}
