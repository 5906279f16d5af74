package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard/internal/base/input"
)

// IsTerminal reports whether f is a terminal.
func IsTerminal(f any) bool {
	file, ok := f.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	if err != nil || info.Mode()&os.ModeCharDevice == 0 {
		return false
	}
	// The null device is a character device too.
	null, err := os.Stat(os.DevNull)
	return err != nil || !os.SameFile(info, null)
}

// progress keeps a status line on standard error up to date. It overwrites the line on a terminal, and appends lines elsewhere.
type progress struct {
	text            func() string
	delay, interval time.Duration
	Silent          bool

	mu    sync.Mutex
	out   io.Writer
	over  bool // write over the line
	shown bool
	open  bool // what was written beside it does not end with a line feed

	stop, stopped chan struct{}
}

// NewProgress returns a progress line that, once started, shows text() after delay and then at every interval. It is
// silent unless standard error is a terminal or always is set.
func (a *App) NewProgress(always bool, delay, interval time.Duration, text func() string) *progress {
	p := &progress{
		text: text, delay: delay, interval: interval, out: a.Stderr, over: IsTerminal(a.Stderr),
		stop: make(chan struct{}), stopped: make(chan struct{}),
	}
	p.Silent = !p.over && !always
	if always {
		p.delay = min(delay, 200*time.Millisecond)
	}
	if !p.over {
		p.interval = max(interval, time.Second)
	}
	return p
}

// StartProgress starts a new progress line. The caller must end it.
func (a *App) StartProgress(always bool, delay, interval time.Duration, text func() string) *progress {
	p := a.NewProgress(always, delay, interval, text)
	p.Start()
	return p
}

func (p *progress) Start() {
	if p.Silent {
		close(p.stopped)
		return
	}
	go func() {
		defer close(p.stopped)
		timer := time.NewTimer(p.delay)
		defer timer.Stop()
		for {
			select {
			case <-p.stop:
				return
			case <-timer.C:
				p.show()
				timer.Reset(p.interval)
			}
		}
	}()
}

func (p *progress) show() {
	text := p.text()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.over {
		fmt.Fprintln(p.out, text)
		return
	}
	p.newLine()
	fmt.Fprintf(p.out, "\r\x1b[K%s", text)
	p.shown = true
}

// End removes the line.
func (p *progress) End() {
	close(p.stop)
	<-p.stopped
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clear()
	p.newLine()
}

// newLine ends a line that was begun beside the progress line.
func (p *progress) newLine() {
	if p.open {
		fmt.Fprintln(p.out)
		p.open = false
	}
}

func (p *progress) clear() {
	if p.shown {
		fmt.Fprint(p.out, "\r\x1b[K")
		p.shown = false
	}
}

// Beside returns a writer for whole lines that does not mix with the progress
// line.
func (p *progress) Beside(w io.Writer) io.Writer {
	return &besideWriter{p: p, w: w, terminal: p.over && IsTerminal(w)}
}

type besideWriter struct {
	p        *progress
	w        io.Writer
	terminal bool
}

func (b *besideWriter) Write(text []byte) (int, error) {
	b.p.mu.Lock()
	defer b.p.mu.Unlock()
	b.p.clear()
	if b.terminal && len(text) > 0 {
		b.p.open = text[len(text)-1] != '\n'
	}
	return b.w.Write(text)
}

// Relay is like Beside, but escapes the output on a terminal, since it may echo untrusted payloads.
func (p *progress) Relay(w io.Writer) io.Writer {
	if !IsTerminal(w) {
		return p.Beside(w)
	}
	return &escapingWriter{to: p.Beside(w)}
}

// escapingWriter makes text printable, but keeps its lines and tabs. It is not safe for concurrent use.
type escapingWriter struct {
	to      io.Writer
	partial string // the beginning of a character that the next write completes
}

func (w *escapingWriter) Write(p []byte) (int, error) {
	var safe []byte
	text := w.partial + string(p)
	for utf8.FullRuneInString(text) {
		r, size := utf8.DecodeRuneInString(text)
		if r == '\n' || r == '\t' || strings.HasPrefix(text, "\r\n") {
			safe = append(safe, text[0])
		} else {
			safe = append(safe, Printable(text[:size], Unlimited)...)
		}
		text = text[size:]
	}
	w.partial = text
	if _, err := w.to.Write(safe); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Confirm asks before an irreversible action.
func (a *App) Confirm(yes bool, question string) error {
	if yes {
		return nil
	}
	if !IsTerminal(a.Stdin) {
		return Exitf(ExitRefused, "this cannot be undone and needs confirmation: add --yes")
	}
	return a.Ask(question, "nothing was changed")
}

// Ask asks for confirmation on a terminal.
func (a *App) Ask(question, otherwise string) error {
	fmt.Fprintf(a.Stderr, "%s [y/N] ", question)
	line, err := input.NewLines(a.Stdin, 1024).Next()
	if err != nil {
		fmt.Fprintln(a.Stderr)
	}
	if _, err := input.Choice(string(line), "y", "yes"); err == nil {
		return nil
	}
	return &ExitError{Code: ExitRefused, Err: errors.New(otherwise)}
}
