//go:build !linux

package ports

import (
	"errors"
	"net"
	"sync"
)

var held sync.Map

// hold checks that the port is free, and keeps it from the other tests of this process. A bound socket would keep the
// test's own listener out too.
func hold(port int) (release func(), err error) {
	l, err := net.Listen("tcp", address(port))
	if err != nil {
		return nil, err
	}
	_ = l.Close()
	if _, taken := held.LoadOrStore(port, true); taken {
		return nil, errors.New("the port is reserved")
	}
	return func() { held.Delete(port) }, nil
}
