package subprocess

import (
	"bytes"
	"io"
)

// MaxVariable limits what a command reports in one line, and the variables that can be long. Linux cannot start a program
// that has a variable of 128 KiB.
const MaxVariable = 120 << 10

// reportWriter takes the lines that begin with a mark out of a command's standard error, and passes the rest on.
type reportWriter struct {
	mark   []byte
	report func(line string, cut bool)
	rest   io.Writer // never fails

	// held is the beginning of a line that has the mark, or may still get it.
	held  []byte
	plain bool // the current line has no mark
	cut   bool
}

func (w *reportWriter) Write(p []byte) (int, error) {
	// Lines without the mark that follow each other are passed on together.
	var plain []byte
	for part := range bytes.Lines(p) {
		if !w.plain {
			keep := min(len(part), MaxVariable-len(w.held))
			w.held, w.cut = append(w.held, part[:keep]...), w.cut || keep < len(part)
			if w.plain = !bytes.HasPrefix(w.held, w.mark) && !bytes.HasPrefix(w.mark, w.held); w.plain {
				plain = append(plain, w.held[:len(w.held)-keep]...)
				w.held = w.held[:0]
			}
		}
		if w.plain {
			plain = append(plain, part...)
		}
		if part[len(part)-1] == '\n' {
			w.endLine()
		}
	}
	w.rest.Write(plain)
	return len(p), nil
}

func (w *reportWriter) endLine() {
	if line, marked := bytes.CutPrefix(w.held, w.mark); marked {
		w.report(string(bytes.TrimSuffix(bytes.TrimSuffix(line, []byte("\n")), []byte("\r"))), w.cut)
	} else if len(w.held) > 0 {
		w.rest.Write(w.held)
	}
	w.held, w.plain, w.cut = w.held[:0], false, false
}
