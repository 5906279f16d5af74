package server

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/gateway"
)

// lobbyLogEvery is how often a node that waits for its database says so.
const lobbyLogEvery = time.Minute

// interruptible is a listener whose Accept can be ended without closing it.
type interruptible interface {
	net.Listener
	SetDeadline(time.Time) error
}

// lobby answers on the public address while a starting node waits for its database. Probes learn why, and clients try another node
// instead of waiting for this one. One goroutine uses it.
type lobby struct {
	probes   *probes
	listener interruptible
	tls      *tls.Config
	// private keeps the health checks off the public address.
	private bool
	logger  *slog.Logger

	stop   func() // nil until it serves
	logged time.Time
}

// wait says why the node is waiting.
func (l *lobby) wait(why error) {
	l.probes.waits.Store(new(fmt.Errorf("the node is waiting for its database: %w", why)))
	if time.Since(l.logged) >= lobbyLogEvery {
		l.logged = time.Now()
		l.logger.Warn("waiting for PostgreSQL", "why", why)
	}
	if l.stop != nil {
		return
	}
	pages := l.probes.pages()
	if l.private {
		pages = http.NewServeMux()
	}
	pages.HandleFunc("/", refuseWaiting)
	l.stop, _ = serveSmall(borrowed{l.listener}, l.tls, pages, l.logger) // Without it, connections wait as during any start.
}

func refuseWaiting(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusServiceUnavailable)
	_ = json.NewEncoder(w).Encode(gateway.ErrorBody{
		Status: http.StatusServiceUnavailable, Code: "UNAVAILABLE", Reason: reason.NotReady, Message: "the node is waiting for its database; see /readyz",
	})
}

// close gives the listener back.
func (l *lobby) close() {
	if l.stop != nil {
		l.stop()
	}
	_ = l.listener.SetDeadline(time.Time{}) // It fails only on a closed listener.
}

// borrowed is a listener whose Close leaves the socket open.
type borrowed struct{ listener interruptible }

func (b borrowed) Accept() (net.Conn, error) {
	conn, err := b.listener.Accept()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = net.ErrClosed
	}
	return conn, err
}

func (b borrowed) Addr() net.Addr { return b.listener.Addr() }
func (b borrowed) Close() error   { return b.listener.SetDeadline(time.Unix(1, 0)) }
