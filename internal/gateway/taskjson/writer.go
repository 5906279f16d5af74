package taskjson

import (
	"encoding/base64"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// writer builds a document. Its methods take what precedes a value, such as `,"name":`.
type writer struct {
	out      []byte
	declined bool
	unsafe   bool // There may be characters that safejson escapes.
	controls int  // characters that take six bytes each
}

// maxControls limits how far a document can outgrow the caller's estimate. Growing a large one leaves several copies of it as garbage.
const maxControls = 1024

func (w *writer) raw(text string) { w.out = append(w.out, text...) }

// comma separates element i of a list from the previous one.
func (w *writer) comma(i int) {
	if i > 0 {
		w.raw(",")
	}
}

func (w *writer) bool(before string, v bool) { w.out = strconv.AppendBool(append(w.out, before...), v) }

func (w *writer) int32(before string, v int32) {
	w.out = strconv.AppendInt(append(w.out, before...), int64(v), 10)
}

func (w *writer) uint64(before string, v uint64) {
	w.raw(before)
	w.out = append(strconv.AppendUint(append(w.out, '"'), v, 10), '"')
}

func (w *writer) bytes(before string, v []byte) {
	w.raw(before)
	w.out = append(base64.StdEncoding.AppendEncode(append(w.out, '"'), v), '"')
}

func (w *writer) string(before, v string) { writeText(w, before, v) }

// shortEscapes has the letters that stand for a character after a backslash.
var shortEscapes = [utf8.RuneSelf]byte{'"': '"', '\\': '\\', '\b': 'b', '\f': 'f', '\n': 'n', '\r': 'r', '\t': 't'}

func writeText[T string | []byte](w *writer, before string, v T) {
	const hex = "0123456789abcdef"
	out := append(append(w.out, before...), '"')
	start, from, ascii := len(out), 0, true
	for i := 0; i < len(v); i++ {
		switch c := v[i]; {
		case plain[c]:
		case c > '~':
			ascii = false
		case shortEscapes[c] != 0:
			out, from = append(append(out, v[from:i]...), '\\', shortEscapes[c]), i+1
		default:
			if w.controls++; w.controls > maxControls {
				w.declined = true
				return
			}
			out, from = append(append(out, v[from:i]...), '\\', 'u', '0', '0', hex[c>>4], hex[c&15]), i+1
		}
	}
	w.out = append(append(out, v[from:]...), '"')
	if !ascii {
		w.unsafe, w.declined = true, w.declined || !utf8.Valid(w.out[start:])
	}
}

// value writes a payload that is JSON itself.
func (w *writer) value(before string, v []byte) {
	r := reader{rest: v}
	v = r.value()
	w.out = append(append(w.out, before...), v...)
	w.declined = w.declined || !r.done()
	w.unsafe = w.unsafe || slices.ContainsFunc(v, func(c byte) bool { return c > '~' })
}

func (w *writer) stringMap(before string, m map[string]string) {
	w.raw(before)
	w.raw("{")
	if len(m) > 0 {
		names := make([]string, 0, 8)
		for name := range m {
			names = append(names, name)
		}
		slices.Sort(names)
		for i, name := range names {
			w.comma(i)
			w.string("", name)
			w.string(":", m[name])
		}
	}
	w.raw("}")
}

// timestamp writes nothing for nil.
func (w *writer) timestamp(before string, t *timestamppb.Timestamp) {
	if t == nil {
		return
	}
	if !t.IsValid() {
		w.declined = true
		return
	}
	w.raw(before)
	w.out = time.Unix(t.Seconds, 0).UTC().AppendFormat(append(w.out, '"'), time.RFC3339)
	w.out = w.out[:len(w.out)-len("Z")]
	w.fraction(t.Nanos)
	w.raw(`Z"`)
}

// duration writes nothing for nil.
func (w *writer) duration(before string, d *durationpb.Duration) {
	if d == nil {
		return
	}
	if !d.IsValid() || d.Seconds < 0 || d.Nanos < 0 {
		w.declined = true
		return
	}
	w.raw(before)
	w.out = strconv.AppendInt(append(w.out, '"'), d.Seconds, 10)
	w.fraction(d.Nanos)
	w.raw(`s"`)
}

// fraction writes 0, 3, 6 or 9 decimal places.
func (w *writer) fraction(nanos int32) {
	if nanos == 0 {
		return
	}
	// A leading 1 keeps the zeros, and then gives its place to the point.
	n, point := int64(nanos)+1e9, len(w.out)
	for n%1000 == 0 {
		n /= 1000
	}
	w.out = strconv.AppendInt(w.out, n, 10)
	w.out[point] = '.'
}
