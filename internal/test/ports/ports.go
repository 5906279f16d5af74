package ports

import (
	"fmt"
	"math/rand/v2"
	"net"
	"testing"
)

// Linux hands out ports from 32768, and macOS and Windows from 49152.
const lowest, highest = 10_000, 29_999

// Address reserves an address until the test ends. Connections to it are refused while nobody listens there.
func Address(t testing.TB) string {
	t.Helper()
	return address(Range(t, 1))
}

// Range reserves n consecutive ports of 127.0.0.1 until the test ends, and returns the first.
func Range(t testing.TB, n int) int {
	t.Helper()
	first, release, err := reserveAny(n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return first
}

// Reserve is Address for code that has no test.
func Reserve() (addr string, release func(), err error) {
	port, release, err := reserveAny(1)
	return address(port), release, err
}

func address(port int) string { return fmt.Sprint("127.0.0.1:", port) }

func reserveAny(n int) (first int, release func(), err error) {
	for range 1000 {
		first = lowest + rand.N(highest-lowest+2-n)
		if release, err = reserve(first, n); err == nil {
			return first, release, nil
		}
	}
	return 0, nil, fmt.Errorf("found no %d free ports between %d and %d: %w", n, lowest, highest, err)
}

func reserve(first, n int) (release func(), err error) {
	var held []func()
	release = func() {
		for _, letGo := range held {
			letGo()
		}
		held = nil
	}
	for port := first; port < first+n; port++ {
		letGo, err := hold(port)
		if err == nil {
			held = append(held, letGo)
			err = tryUDP(port)
		}
		if err != nil {
			release()
			return nil, err
		}
	}
	return release, nil
}

func tryUDP(port int) error {
	c, err := net.ListenPacket("udp", address(port))
	if err != nil {
		return err
	}
	return c.Close()
}
