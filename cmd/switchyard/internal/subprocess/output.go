package subprocess

import (
	"bytes"
	"cmp"
	"io"
	"math"
	"os"
	"strings"
	"sync"

	"github.com/switchyard-dev/switchyard/api"
)

// spillBytes limits the output kept in memory per command. The rest goes to a temporary file.
const spillBytes = 1 << 20

// spill holds the output of one command until it can be written in one piece. If it cannot, for lack of a temporary
// directory or of space in it, it writes the output in parts: a task must not fail for that.
type spill struct {
	dir    string
	to     io.Writer   // nil drops the output
	mu     *sync.Mutex // guards to among commands
	noFile func(error)

	file    *os.File // the older part of the output
	mem     bytes.Buffer
	inParts bool
	err     error // the first error of writing to `to`
}

// Write never fails, because the command would then die of a broken pipe, which hides the cause. finish reports it.
func (s *spill) Write(p []byte) (int, error) {
	if s.to == nil {
		return len(p), nil
	}
	s.mem.Write(p)
	if s.mem.Len() > spillBytes && !s.inParts {
		if err := s.moveToFile(); err != nil {
			s.inParts = true
			s.noFile(err)
		}
	}
	if s.inParts && (s.file != nil || s.mem.Len() > spillBytes) {
		// Lines stay whole if they fit.
		s.pass(cmp.Or(bytes.LastIndexByte(s.mem.Bytes(), '\n')+1, s.mem.Len()))
	}
	return len(p), nil
}

// moveToFile empties the memory. What the file does not take stays there.
func (s *spill) moveToFile() (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp(s.dir, "switchyard-output-*"); err != nil {
			return err
		}
	}
	_, err = s.mem.WriteTo(s.file)
	return err
}

// pass writes the file and the first n bytes of the memory in one piece, and forgets them.
func (s *spill) pass(n int) {
	defer s.close()
	var part io.Reader = bytes.NewReader(s.mem.Next(n))
	if s.file != nil {
		part = io.MultiReader(io.NewSectionReader(s.file, 0, math.MaxInt64), part)
	}
	if s.err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		_, s.err = io.Copy(s.to, part)
	}
}

// finish writes what is left of the output.
func (s *spill) finish() error {
	if s.to != nil {
		s.pass(s.mem.Len())
	}
	return s.err
}

func (s *spill) close() {
	if s.file != nil {
		s.file.Close()
		os.Remove(s.file.Name())
		s.file = nil
	}
}

// maxLine is the longest line that is held back to be written whole.
const maxLine = 64 << 10

// tailBytes is how much of the end of the output is searched for the line that names the cause of a failure.
const tailBytes = 64 << 10

// tailWriter passes whole lines on and keeps the first and the last bytes of all
// of them. It is written to by one goroutine at a time.
type tailWriter struct {
	lines  io.Writer
	mu     *sync.Mutex // guards lines among commands
	onLine func(string)

	line []byte
	kept []byte // the first MaxErrorText bytes, and then at least the last tailBytes
}

func (t *tailWriter) Write(p []byte) (int, error) {
	if t.kept = append(t.kept, p...); len(t.kept) > MaxErrorText+2*tailBytes {
		t.kept = append(t.kept[:MaxErrorText], t.kept[len(t.kept)-tailBytes:]...)
	}
	if t.lines == nil && t.onLine == nil {
		return len(p), nil
	}
	t.line = append(t.line, p...)
	end := bytes.LastIndexByte(t.line, '\n') + 1
	if end == 0 && len(t.line) > maxLine {
		end = len(t.line)
	}
	if end > 0 {
		t.pass(t.line[:end])
		t.line = append(t.line[:0], t.line[end:]...)
	}
	return len(p), nil
}

// pass forwards output. A write error does not stop the command.
func (t *tailWriter) pass(p []byte) {
	if t.onLine != nil {
		for line := range bytes.Lines(p) {
			t.onLine(string(bytes.TrimRight(line, "\r\n")))
		}
	}
	if t.lines == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lines.Write(p)
}

// flush passes on an unfinished last line.
func (t *tailWriter) flush() {
	if len(t.line) > 0 {
		t.pass(append(t.line, '\n'))
		t.line = nil
	}
}

// text returns the output, without its middle if it is long.
func (t *tailWriter) text() string {
	return api.CutError(strings.TrimSpace(string(t.kept)), MaxErrorText)
}
