package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"unicode"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard/internal/safejson"
)

// printJSON writes v as one indented document.
func (a *app) printJSON(v any) error {
	text, err := encodeJSON(v, "", "  ")
	if err == nil {
		_, err = fmt.Fprintln(a.stdout, text)
	}
	return err
}

// encodeJSON returns v as JSON that is safe for a terminal.
func encodeJSON(v any, prefix, indent string) (string, error) {
	var plain strings.Builder
	enc := json.NewEncoder(&plain)
	enc.SetEscapeHTML(false)
	enc.SetIndent(prefix, indent)
	if err := enc.Encode(v); err != nil {
		return "", err
	}
	return string(safejson.Escape([]byte(strings.TrimSuffix(plain.String(), "\n")))), nil
}

// printPayload writes a payload: unchanged to a file or a pipe, with escapes to a terminal.
func (a *app) printPayload(payload []byte) error {
	if isTerminal(a.stdout) {
		lines := strings.Split(string(payload), "\n")
		for i, line := range lines {
			lines[i] = printable(line, unlimited)
		}
		payload = []byte(strings.Join(lines, "\n"))
	}
	_, err := a.stdout.Write(payload)
	return err
}

// arrayWriter writes a JSON array item by item, so that a long list need not be
// held in memory.
type arrayWriter struct {
	out   io.Writer
	count int
}

func (w *arrayWriter) add(v any) error {
	lead := "[\n  "
	if w.count > 0 {
		lead = ",\n  "
	}
	w.count++
	text, err := encodeJSON(v, "  ", "  ")
	if err == nil {
		_, err = io.WriteString(w.out, lead+text)
	}
	return err
}

func (w *arrayWriter) close() error {
	tail := "\n]\n"
	if w.count == 0 {
		tail = "[]\n"
	}
	_, err := io.WriteString(w.out, tail)
	return err
}

// table aligns columns.
type table struct{ w *tabwriter.Writer }

func (a *app) newTable(head ...string) *table {
	t := &table{w: tabwriter.NewWriter(a.stdout, 0, 0, 2, ' ', 0)}
	if len(head) > 0 {
		t.row(head...)
	}
	return t
}

func (t *table) row(cells ...string) {
	// Escaping here covers every table, whoever has written the text.
	safe := make([]string, len(cells))
	for i, cell := range cells {
		safe[i] = printable(cell, unlimited)
	}
	fmt.Fprintln(t.w, strings.TrimRight(strings.Join(safe, "\t"), "\t"))
}

func (t *table) flush() error { return t.w.Flush() }

// field writes "name  value", and nothing when the value is empty.
func (t *table) field(name, value string) {
	if value != "" {
		t.row(name, value)
	}
}

// unlimited makes printable keep the whole text.
const unlimited = -1

// printable makes untrusted text safe for a terminal. It escapes control characters and invalid UTF-8, and keeps at
// most limit runes.
func printable(s string, limit int) string {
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
