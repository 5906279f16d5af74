package input

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

func inUTF16(order binary.AppendByteOrder, text string) string {
	var data []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		data = order.AppendUint16(data, unit)
	}
	return string(data)
}

func all(l *Lines) (lines []string, err error) {
	for {
		line, err := l.Next()
		if err == io.EOF {
			return lines, nil
		} else if err != nil {
			return lines, err
		}
		lines = append(lines, string(line))
	}
}

func linesOf(text string) ([]string, error) { return all(NewLines(strings.NewReader(text), 20)) }

func TestLines_everyWayToSaveATextGivesTheSameLines(t *testing.T) {
	for r, i := seeded(), 0; i < 2000; i++ {
		want := make([]string, 1+r.IntN(5))
		for n := range want {
			for range r.IntN(30) {
				want[n] += pick(r, "a", " ", "é", "\t", "上", "😀", "\u010a", "\u0d0a")
			}
		}
		end := pick(r, "\n", "\r\n")
		text := strings.Join(want, end)
		if want[len(want)-1] == "" || r.IntN(2) == 0 {
			text += end
		}
		saved := pick(r, text, BOM+text, inUTF16(binary.LittleEndian, BOM+text), inUTF16(binary.BigEndian, BOM+text))
		got, err := all(NewLines(iotest.OneByteReader(strings.NewReader(saved)), 200))
		require.NoError(t, err)
		require.Equal(t, want, got, "%q", saved)
		whole, err := Text([]byte(saved))
		require.NoError(t, err)
		require.Equal(t, strings.Join(want, "\n")+"\n", whole)
	}
}

func TestLines_keepsBytesThatAreNoMarkOrLineEnd(t *testing.T) {
	reads(t, linesOf, map[string][]string{
		"caf\xe9\n\xff\x00\n": {"caf\xe9", "\xff\x00"}, "a\rb\n": {"a\rb"}, BOM + "a\n" + BOM + "b": {"a", "b"}, BOM: nil, "": nil,
	})
}

func TestLines_refusesWhatItWouldGarble(t *testing.T) {
	refuses(t, linesOf, map[string]string{
		inUTF16(binary.LittleEndian, "cat\ndog\n"): "UTF-16", inUTF16(binary.BigEndian, "cat\ndog\n"): "UTF-16",
		"\xff\xfe\x00\x00a\x00\x00\x00": "UTF-32", "cat\rdog\r": "carriage return", "a\n" + strings.Repeat("x", 21): "line 2 of the input is longer than 20",
	})
}

func TestLines_returnsAShortLineWithoutReadingOn(t *testing.T) {
	rest := strings.NewReader("later")
	line, err := NewLines(io.MultiReader(strings.NewReader("a\n"), rest), 20).Next()
	require.NoError(t, err)
	require.Equal(t, "a", string(line))
	require.Equal(t, len("later"), rest.Len())
}

func TestText_isUTF8WithLineFeeds(t *testing.T) {
	text := func(s string) (string, error) { return Text([]byte(s)) }
	reads(t, text, map[string]string{"a\rb\r": "a\nb\n", "": ""})
	refuses(t, text, map[string]string{"a\ncaf\xe9\n": "line 2 is not in UTF-8"})
}

func TestCheckJSON_namesThePlaceAndTheCause(t *testing.T) {
	refuses(t, func(s string) (any, error) { return nil, CheckJSON([]byte(s)) }, map[string]string{
		"{\n\"é\": 1,\n}":                      "line 2, column 7: remove the comma before }",
		`[1, ]`:                                "remove the comma before ]",
		`{'a': 1}`:                             "column 2: write names and strings in straight double quotes",
		`{“a”: 1}`:                             "straight double quotes",
		"{// why\n}":                           "no comments",
		"{\u00a0}":                             `unexpected character '\u00a0'`,
		`{"a": [1`:                             "unexpected end",
		`{} {}`:                                "column 4: unexpected text after the end",
		"\"caf\xe9\"":                          "column 5: the text is not in UTF-8",
		inUTF16(binary.LittleEndian, BOM+"{}"): "UTF-16",
	})
}

func FuzzLines(f *testing.F) {
	for _, seed := range []string{BOM + "a\r\nb", "\xff\xfea\x00\n\x00\x00\xd8", "a\x00b\x00", "\r\r\n\r"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		raw, err := all(NewRawLines(bytes.NewReader(data), '\n', len(data)))
		require.NoError(t, err)
		require.Equal(t, strings.TrimSuffix(string(data), "\n"), strings.Join(raw, "\n"), "raw lines are untouched")
		if text, err := Text(data); err == nil {
			require.True(t, utf8.ValidString(text))
			require.NotContains(t, text, "\r\n")
		}
	})
}

func FuzzCheckJSON(f *testing.F) {
	for _, seed := range []string{`{"a": [1, 2,]}`, `{"a": "é"}`, `tru`, ``, `1 2`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		require.Equal(t, json.Valid(data) && utf8.Valid(data), CheckJSON(data) == nil)
	})
}
