package eventlog

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

const (
	// firstLogGap is how long the same event is not logged again. The gap doubles
	// while the event keeps occurring, up to maxLogGap.
	firstLogGap = 10 * time.Second
	maxLogGap   = 5 * time.Minute
	// maxLogKeys bounds the events that are told apart. Kinds of tasks come from
	// outside, so there can be any number of them.
	maxLogKeys = 100
	// probeEvery is how often a worker checks why it has no connection.
	probeEvery = time.Second
)

// Log is the log of a worker. It writes the same event rarely, so that a
// handler that fails for a million tasks does not fill a disk. The next line of
// such an event says how many were left out.
type Log struct {
	Logger *slog.Logger

	mu   sync.Mutex
	seen map[string]*loggedEvent
}

type loggedEvent struct {
	next    time.Time
	gap     time.Duration
	skipped int
}

// due reports whether an event is to be logged at now, and how many were left out
// since it was last logged.
func (l *Log) due(key string, now time.Time) (skipped int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.seen[key]
	if e == nil && len(l.seen) >= maxLogKeys {
		key = ""
		e = l.seen[key]
	}
	switch {
	case e == nil:
		if l.seen == nil {
			l.seen = map[string]*loggedEvent{}
		}
		e = &loggedEvent{gap: firstLogGap}
		l.seen[key] = e
	case now.Before(e.next):
		e.skipped++
		return 0, false
	case now.After(e.next.Add(e.gap)): // it had stopped
		e.gap = firstLogGap
	default:
		e.gap = min(2*e.gap, maxLogGap)
	}
	skipped, e.skipped = e.skipped, 0
	e.next = now.Add(e.gap)
	return skipped, true
}

// Write logs an event, unless the same one was logged a short time ago. key says
// which events are the same.
func (l *Log) Write(level slog.Level, key, text string, args ...any) {
	skipped, ok := l.due(key, time.Now())
	if !ok {
		return
	}
	if skipped > 0 {
		args = append(args, "not_logged", skipped)
	}
	l.Logger.Log(context.Background(), level, text, args...)
}

// Watch logs that no connection can be made, until ctx ends. Calls do not say so:
// they wait for a connection, polls for longer than anybody should have to wait
// for a first sign.
func (l *Log) Watch(ctx context.Context, conn *grpc.ClientConn) {
	logged := ""
	for ctx.Err() == nil {
		state := conn.GetState()
		if state != connectivity.TransientFailure {
			logged = ""
			conn.WaitForStateChange(ctx, state)
			continue
		}
		// Only a call that does not wait reveals the cause. It can change while the state does
		// not: a server that was down may come back with a certificate that is not trusted.
		probe, cancel := context.WithTimeout(ctx, probeEvery)
		_, err := healthpb.NewHealthClient(conn).Check(probe, &healthpb.HealthCheckRequest{}, grpc.WaitForReady(false))
		if status.Code(err) == codes.Unavailable {
			key, cause := "unreachable", status.Convert(err).Message()
			if strings.Contains(cause, "tls: ") {
				key = "handshake"
			}
			if key != logged {
				l.Write(slog.LevelWarn, key, "cannot connect to the server; retrying", "server", conn.Target(), "error", cause)
			}
			logged = key
		}
		conn.WaitForStateChange(probe, state)
		cancel()
	}
}
