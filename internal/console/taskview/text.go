package taskview

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
)

// Piece is a part of a text. Marked pieces are set off from the others.
type Piece struct {
	Text   string
	Marked bool
}

// split marks what the first group of each match covers, and drops the rest of the match unless keep is set. Matches
// without that group stay as they are.
func split(text string, pattern *regexp.Regexp, keep bool) []Piece {
	var pieces []Piece
	at := 0
	for _, m := range pattern.FindAllStringSubmatchIndex(text, -1) {
		if m[2] < 0 {
			continue
		}
		if keep {
			m[0], m[1] = m[2], m[3]
		}
		pieces = append(pieces, Piece{Text: text[at:m[0]]}, Piece{text[m[2]:m[3]], true})
		at = m[1]
	}
	return append(pieces, Piece{Text: text[at:]})
}

var (
	placeholder = regexp.MustCompile(`<(number|id|address|path|time|name)>`)
	// Other strings match too, so that their contents are not mistaken for keys.
	jsonKey = regexp.MustCompile(`("(?:[^"\\]|\\.)*"):|"(?:[^"\\]|\\.)*"`)
)

// Placeholders marks the placeholders in the text of an error group, without their brackets.
func Placeholders(text string) []Piece { return split(text, placeholder, false) }

// Error returns an error in one line, without its stack trace. The values that do not count for its group are marked.
func Error(text string) []Piece {
	p := errorgroup.Parse(text)
	var pieces []Piece
	for i, part := range strings.Split(p.Shape, "\x00") {
		if i > 0 {
			pieces = append(pieces, Piece{p.Values[i-1].Text, p.Values[i-1].Role != errorgroup.Identifier})
		}
		pieces = append(pieces, Piece{Text: part})
	}
	return pieces
}

// MaxShown is the number of bytes that a page shows of a payload. A dump shows a quarter of that, because it is four times as long.
const MaxShown = 32 << 10

// Payload is a payload in one of its forms.
type Payload struct {
	// Forms has those of "Summary", "JSON", "Text" and "Hex" that suit the payload, and Form is the one of Pieces.
	Forms []string
	Form  string
	// Pieces has the keys of JSON marked.
	Pieces []Piece
	// Cut says that only the beginning is shown.
	Cut bool
}

// Show returns a payload in the form that is asked for, or else in the first that suits it.
func Show(payload []byte, form string) Payload {
	var p Payload
	if envelope.Label(payload) != "" {
		p.Forms = append(p.Forms, "Summary")
	}
	if utf8.Valid(payload) {
		// Indenting takes space by the square of the depth, so the brackets are limited too.
		if len(payload) <= MaxShown && bytes.Count(payload, []byte("["))+bytes.Count(payload, []byte("{")) <= 500 && json.Valid(payload) {
			p.Forms = append(p.Forms, "JSON")
		}
		p.Forms = append(p.Forms, "Text")
	}
	p.Forms = append(p.Forms, "Hex")
	p.Form = p.Forms[0]
	for _, f := range p.Forms {
		if f == form {
			p.Form = f
		}
	}
	cut := func(b []byte, limit int) []byte {
		p.Cut = len(b) > limit
		return b[:min(len(b), limit)]
	}
	switch p.Form {
	case "Summary":
		p.Pieces = []Piece{{Text: envelope.Text(payload)}}
	case "JSON":
		var indented bytes.Buffer
		_ = json.Indent(&indented, payload, "", "  ") // It is valid.
		p.Pieces = split(strings.ToValidUTF8(string(cut([]byte(foldShort(indented.String())), 2*MaxShown)), ""), jsonKey, true)
	case "Text":
		p.Pieces = []Piece{{Text: strings.ToValidUTF8(string(cut(payload, MaxShown)), "")}}
	default:
		p.Pieces = []Piece{{Text: hex.Dump(cut(payload, MaxShown/4))}}
	}
	return p
}

// foldedWidth is the longest line that foldShort makes, in bytes.
const foldedWidth = 72

// foldShort puts the innermost objects and arrays of indented JSON on one line each, if they are short.
func foldShort(indented string) string {
	var lines []string
	// A string has no line break and ends with a quote, so brackets at the ends of lines belong to the structure.
	opened := 0
	for line := range strings.SplitSeq(indented, "\n") {
		lines = append(lines, line)
		switch bare := strings.Trim(line, " ,"); {
		case strings.HasSuffix(bare, "{"), strings.HasSuffix(bare, "["):
			opened = len(lines) - 1
		case (bare == "}" || bare == "]") && opened > 0:
			folded := lines[opened]
			for _, part := range lines[opened+1:] {
				if folded += " " + strings.TrimLeft(part, " "); len(folded) > foldedWidth {
					break
				}
			}
			if len(folded) <= foldedWidth {
				lines = append(lines[:opened], folded)
			}
			opened = 0
		}
	}
	return strings.Join(lines, "\n")
}

// Pattern returns an error with placeholders for its values, which is true of all errors of its group.
func Pattern(text string) string { return errorgroup.Parse(text).String() }
