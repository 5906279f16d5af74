package logthrottle

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

const (
	burst  = 10
	period = 10 * time.Second
)

// New returns a logger that passes on 10 lines in 10 seconds from each place in the code, and all at the level debug. The first
// line after a gap has the attribute "skipped".
func New(to *slog.Logger) *slog.Logger {
	return slog.New(handler{to.Handler(), &sites{windows: map[uintptr]window{}}})
}

// sites counts by program counter, because messages can contain what a client has sent.
type sites struct {
	mu      sync.Mutex
	windows map[uintptr]window
}

type window struct {
	began time.Time
	lines int
}

func (s *sites) admit(pc uintptr, now time.Time) (skipped int, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.windows[pc]
	if now.Sub(w.began) >= period {
		skipped, w = max(w.lines-burst, 0), window{began: now}
	}
	w.lines++
	s.windows[pc] = w
	return skipped, w.lines <= burst
}

type handler struct {
	slog.Handler
	sites *sites
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level > slog.LevelDebug {
		skipped, ok := h.sites.admit(r.PC, r.Time)
		if !ok {
			return nil
		}
		if skipped > 0 {
			r = r.Clone()
			r.AddAttrs(slog.Int("skipped", skipped))
		}
	}
	return h.Handler.Handle(ctx, r)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.sites}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.sites}
}
