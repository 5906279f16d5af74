package main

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
	a := &app{stdout: &out, stderr: &out}
	for name, print := range map[string]func() error{
		"table": func() error { return a.newTable("é" + hostile).flush() },
		"error": func() error { a.finish(errors.New("é" + hostile)); return nil },
		"json":  func() error { return a.printJSON([]string{"é" + hostile}) },
		"json list": func() error {
			list := arrayWriter{out: &out}
			return errors.Join(list.add("é"+hostile), list.close())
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
