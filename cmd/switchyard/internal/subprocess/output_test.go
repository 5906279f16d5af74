package subprocess

import (
	"bytes"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRun_printsALargeOutputInWholeLinesWithoutATemporaryDirectory(t *testing.T) {
	r := shell(`yes "$SWITCHYARD_TASK_ID" | head -n 500000`)
	r.TempDir = filepath.Join(t.TempDir(), "missing")
	var reported []error
	r.OnNoTempFile = func(err error) { reported = append(reported, err) }
	var out bytes.Buffer
	var running sync.WaitGroup
	for _, id := range []string{"aaaaaa", "bbbbbb"} {
		running.Go(func() { assert.NoError(t, r.Run(t.Context(), Task{ID: id}, &out)) })
	}
	running.Wait()

	assert.Equal(t, 2*500000*7, out.Len())
	assert.Equal(t, 500000, strings.Count(out.String(), "aaaaaa\n"))
	assert.Equal(t, 500000, strings.Count(out.String(), "bbbbbb\n"))
	require.Len(t, reported, 1)
	assert.ErrorIs(t, reported[0], fs.ErrNotExist)
}

func TestRun_namesTheErrorOfAnOutputThatIsWrittenInParts(t *testing.T) {
	r := shell(`head -c 3000000 /dev/zero`)
	r.TempDir = filepath.Join(t.TempDir(), "missing")
	reader, closed := io.Pipe()
	reader.CloseWithError(fs.ErrPermission)
	assert.EqualError(t, r.Run(t.Context(), Task{}, closed), "write the command's output: permission denied")
}
