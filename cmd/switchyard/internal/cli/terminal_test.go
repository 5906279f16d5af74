package cli

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

func TestRelay_escapesControlCharactersAcrossWrites(t *testing.T) {
	var out strings.Builder
	_, err := io.Copy(&escapingWriter{to: &out}, iotest.OneByteReader(strings.NewReader("é\t\x1b[2J\u202e\x9b\n")))
	require.NoError(t, err)
	require.Equal(t, "é\t"+`\u001b[2J\u202e\x9b`+"\n", out.String())
}
