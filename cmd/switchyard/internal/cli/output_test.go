package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOutput_showsWhatWouldControlATerminal(t *testing.T) {
	const hostile = "\x1b\a\r\x7f\u009b\u202e\u2066\U000e0041"
	var out bytes.Buffer
	a := &App{Stdout: &out, Stderr: &out}
	for name, print := range map[string]func() error{
		"table": func() error { return a.NewTable("é" + hostile).Flush() },
		"error": func() error { a.Finish(errors.New("é" + hostile)); return nil },
		"json":  func() error { return a.PrintJSON([]string{"é" + hostile}) },
		"json list": func() error {
			list := ArrayWriter{Out: &out}
			return errors.Join(list.Add("é"+hostile), list.Close())
		},
	} {
		out.Reset()
		require.NoError(t, print())
		require.False(t, strings.ContainsAny(out.String(), hostile), "%s: %q", name, &out)
		require.Contains(t, out.String(), `é\u001b`, name)
		if strings.HasPrefix(name, "json") {
			var decoded []string
			require.NoError(t, json.Unmarshal(out.Bytes(), &decoded))
			require.Equal(t, []string{"é" + hostile}, decoded)
		}
	}
}

func TestPrintable_cannotHarmATerminal(t *testing.T) {
	require.Equal(t, `a\u001b[31mb\nc\td\xff`, Printable("a\x1b[31mb\nc\td\xff", 100))
	require.Equal(t, "äö…", Printable("äöü", 2))
	require.Equal(t, `\u202eevil`, Printable("\u202eevil", 100))
}

func TestBytesText(t *testing.T) {
	for n, want := range map[uint64]string{0: "0 B", 1023: "1023 B", 1024: "1.0 KiB", 1 << 20: "1.0 MiB", 3 << 29: "1.5 GiB", 1<<64 - 1: "16.0 EiB"} {
		require.Equal(t, want, BytesText(n))
	}
}
