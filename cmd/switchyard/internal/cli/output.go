package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"unicode"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard/internal/base/safejson"
)

// PrintJSON writes v as one indented document.
func (a *App) PrintJSON(v any) error {
	text, err := EncodeJSON(v, "", "  ")
	if err == nil {
		_, err = fmt.Fprintln(a.Stdout, text)
	}
	return err
}

// EncodeJSON returns v as JSON that is safe for a terminal.
func EncodeJSON(v any, prefix, indent string) (string, error) {
	var plain strings.Builder
	enc := json.NewEncoder(&plain)
	enc.SetEscapeHTML(false)
	enc.SetIndent(prefix, indent)
	if err := enc.Encode(v); err != nil {
		return "", err
	}
	return string(safejson.Escape([]byte(strings.TrimSuffix(plain.String(), "\n")))), nil
}

// PrintPayload writes a payload: unchanged to a file or a pipe, with escapes to a terminal.
func (a *App) PrintPayload(payload []byte) error {
	if IsTerminal(a.Stdout) {
		lines := strings.Split(string(payload), "\n")
		for i, line := range lines {
			lines[i] = Printable(line, Unlimited)
		}
		payload = []byte(strings.Join(lines, "\n"))
	}
	_, err := a.Stdout.Write(payload)
	return err
}

// ArrayWriter writes a JSON array item by item, so that a long list need not be
// held in memory.
type ArrayWriter struct {
	Out   io.Writer
	count int
}

func (w *ArrayWriter) Add(v any) error {
	lead := "[\n  "
	if w.count > 0 {
		lead = ",\n  "
	}
	w.count++
	text, err := EncodeJSON(v, "  ", "  ")
	if err == nil {
		_, err = io.WriteString(w.Out, lead+text)
	}
	return err
}

func (w *ArrayWriter) Close() error {
	tail := "\n]\n"
	if w.count == 0 {
		tail = "[]\n"
	}
	_, err := io.WriteString(w.Out, tail)
	return err
}

// Table aligns columns.
type Table struct {
	w      *tabwriter.Writer
	widths []int // of the widest cell of each column so far
	paged  bool
}

func (a *App) NewTable(head ...string) *Table {
	t := &Table{w: tabwriter.NewWriter(a.Stdout, 0, 0, 2, ' ', 0)}
	if len(head) > 0 {
		t.Row(head...)
	}
	return t
}

func (t *Table) Row(cells ...string) {
	// Escaping here covers every table, whoever has written the text.
	safe := make([]string, len(cells))
	for i, cell := range cells {
		safe[i] = Printable(cell, Unlimited)
		if i == len(t.widths) {
			t.widths = append(t.widths, 0)
		}
		t.widths[i] = max(t.widths[i], utf8.RuneCountInString(safe[i]))
		if t.paged && i < len(cells)-1 {
			safe[i] = fmt.Sprintf("%-*s", t.widths[i], safe[i])
		}
	}
	fmt.Fprintln(t.w, strings.TrimRight(strings.Join(safe, "\t"), "\t"))
}

func (t *Table) Flush() error { return t.w.Flush() }

// EndPage writes the rows so far. The columns of later rows are at least as wide.
func (t *Table) EndPage() error {
	t.paged = true
	return t.Flush()
}

// Field writes "name  value", and nothing when the value is empty.
func (t *Table) Field(name, value string) {
	if value != "" {
		t.Row(name, value)
	}
}

// Unlimited makes Printable keep the whole text.
const Unlimited = -1

// Printable makes untrusted text safe for a terminal. It escapes control characters and invalid UTF-8, and keeps at
// most limit runes.
func Printable(s string, limit int) string {
	var b strings.Builder
	n := 0
	for len(s) > 0 {
		if n == limit {
			b.WriteString("…")
			break
		}
		r, size := utf8.DecodeRuneInString(s)
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `\x%02x`, s[0])
		case r == '\n':
			b.WriteString(`\n`)
		case r == '\t':
			b.WriteString(`\t`)
		case !unicode.IsPrint(r):
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			b.WriteRune(r)
		}
		s = s[size:]
		n++
	}
	return b.String()
}

// Done prints the result of a change: v with -o json, otherwise a sentence.
func (a *App) Done(v any, format string, args ...any) error {
	if a.JSON() {
		return a.PrintJSON(v)
	}
	_, err := fmt.Fprintf(a.Stdout, format+"\n", args...)
	return err
}

func WriteJSONLine(w io.Writer, v any) error {
	line, err := EncodeJSON(v, "", "")
	if err == nil {
		_, err = io.WriteString(w, line+"\n")
	}
	return err
}

// Map converts each item. The result is never nil, so that JSON shows an empty list as [].
func Map[T, V any](items []T, convert func(T) V) []V {
	out := make([]V, len(items))
	for i, item := range items {
		out[i] = convert(item)
	}
	return out
}
