package input

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// BOM is the byte order mark, with which some editors begin a file in UTF-8.
const BOM = "\ufeff"

// EncodingError is the error for a text that cannot be read without a guess.
type EncodingError string

func (e EncodingError) Error() string { return string(e) }

const (
	errUTF32  EncodingError = "the text is in UTF-32; save it as UTF-8"
	errUTF16  EncodingError = "the text seems to be in UTF-16, but has no byte order mark; save it as UTF-8"
	errLoneCR EncodingError = "the lines end in a carriage return alone; save them with LF or CRLF"
)

// Lines reads a stream line by line. It never waits for more than the line that it returns.
type Lines struct {
	in        *bufio.Reader
	delimiter byte
	raw       bool
	maxBytes  int
	number    int64
}

// NewLines reads text in UTF-8, or in UTF-16 with a byte order mark, with LF or CRLF. The lines come without marks and
// line ends. Other bytes that are not UTF-8 stay as they are. A line of more than maxBytes is an error.
func NewLines(in io.Reader, maxBytes int) *Lines {
	return &Lines{in: bufio.NewReaderSize(in, min(maxBytes, 256<<10)), delimiter: '\n', maxBytes: maxBytes}
}

// NewRawLines splits bytes at a delimiter, and changes nothing else.
func NewRawLines(in io.Reader, delimiter byte, maxBytes int) *Lines {
	l := NewLines(in, maxBytes)
	l.delimiter, l.raw = delimiter, true
	return l
}

// Number returns the number of the last line that Next has returned. The first is 1.
func (l *Lines) Number() int64 { return l.number }

// Next returns a line, which the caller owns, or io.EOF after the last one. That one needs no line end.
func (l *Lines) Next() ([]byte, error) {
	if l.number == 0 && !l.raw {
		if err := l.chooseEncoding(); err != nil {
			return nil, err
		}
	}
	line, err := l.read()
	last := err == io.EOF
	if err != nil && !last {
		return nil, err
	}
	if !l.raw {
		if l.number == 0 && (seemsUTF16(line) || !last && l.wideLineEnd(line)) {
			return nil, errUTF16
		}
		// Files that were joined have a mark each, and line ends that were converted twice have two returns.
		line = bytes.TrimRight(bytes.TrimPrefix(line, []byte(BOM)), "\r")
		if l.number == 0 && last && bytes.ContainsRune(line, '\r') {
			return nil, errLoneCR
		}
	}
	if last && len(line) == 0 {
		return nil, io.EOF
	}
	l.number++
	return line, nil
}

// wideLineEnd reports whether the line feed after a line was half of a character of UTF-16. In other scripts than Latin,
// the letters do not show that encoding.
func (l *Lines) wideLineEnd(line []byte) bool {
	if len(line)%2 == 1 {
		return line[len(line)-1] == 0
	}
	next, _ := l.in.Peek(min(l.in.Buffered(), 1))
	return len(next) == 1 && next[0] == 0
}

func (l *Lines) chooseEncoding() error {
	start, err := l.in.Peek(1)
	if err != nil {
		return err
	}
	if start[0] != 0 && start[0] < 0xfe {
		return nil
	}
	start, _ = l.in.Peek(4) // The next read reports an error again.
	switch markLength(start) {
	case 4:
		return errUTF32
	case 2:
		l.in = bufio.NewReaderSize(transform.NewReader(l.in, unicode.BOMOverride(transform.Nop)), l.in.Size())
	}
	return nil
}

// read returns the bytes before the next delimiter, or those that remain together with io.EOF.
func (l *Lines) read() (line []byte, err error) {
	for {
		part, err := l.in.ReadSlice(l.delimiter)
		if err == nil {
			part = part[:len(part)-1]
		}
		if len(line)+len(part) > l.maxBytes {
			return nil, fmt.Errorf("line %d of the input is longer than %d bytes", l.number+1, l.maxBytes)
		}
		if line = append(line, part...); !errors.Is(err, bufio.ErrBufferFull) {
			return line, err
		}
	}
}

// markLength returns 2 if data begins with a byte order mark of UTF-16, 4 for one of UTF-32, and otherwise 0.
func markLength(data []byte) int {
	for _, mark := range []string{"\xff\xfe\x00\x00", "\x00\x00\xfe\xff", "\xff\xfe", "\xfe\xff"} {
		if bytes.HasPrefix(data, []byte(mark)) {
			return len(mark)
		}
	}
	return 0
}

// seemsUTF16 reports whether data begins with letters between which every other byte is zero.
func seemsUTF16(data []byte) bool {
	if len(data) < 4 {
		return false
	}
	for i, b := range data[:min(len(data), 16)] {
		zero := (i%2 == 0) == (data[0] == 0)
		if zero != (b == 0) || b != 0 && b < ' ' && b != '\r' && b != '\n' && b != '\t' {
			return false
		}
	}
	return true
}

// Text reads a whole text like Lines, and ends each line with LF. Unlike Lines, it refuses bytes that are not UTF-8.
func Text(data []byte) (string, error) {
	var text []byte
	for lines := NewLines(bytes.NewReader(data), 2*len(data)); ; {
		line, err := lines.Next()
		switch {
		case err == io.EOF:
			return string(text), nil
		case errors.Is(err, errLoneCR) && markLength(data) == 0: // Unlike in a payload, it can mean nothing else here.
			return Text(bytes.ReplaceAll(data, []byte("\r"), []byte("\n")))
		case err != nil:
			return "", err
		case !utf8.Valid(line):
			return "", fmt.Errorf("line %d is not in UTF-8; save the text as UTF-8", lines.Number())
		}
		text = append(append(text, line...), '\n')
	}
}
