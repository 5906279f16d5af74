package upgrade

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

var store = flag.String("store", "", "the release whose directory and report TestStore writes into testdata")

func TestStore(t *testing.T) {
	if *store == "" {
		t.Skip("needs -store COMMIT")
	}
	archive, r := fill(t, *store)
	// One line for each answer, step and task.
	text := regexp.MustCompile(`\{"(method|command)":|\{"namespace":"[^"]*","queue":"[^"]*",("stickyWorker":"[^"]*",)?"id":"[^"]*","content"`).ReplaceAllString(encode(r), "\n$0")
	name := filepath.Join("testdata", *store)
	require.NoError(t, os.WriteFile(name+".tar.gz", archive, 0o644))
	require.NoError(t, os.WriteFile(name+".json", []byte(text+"\n"), 0o644))
}

// stored returns what TestStore has written.
func stored(t *testing.T, commit string) (archive []byte, r report) {
	name := filepath.Join("testdata", commit)
	archive, err := os.ReadFile(name + ".tar.gz")
	require.NoError(t, err, "for a new release, run: go test ./internal/test/upgrade -run Store -store %s", commit)
	text, err := os.ReadFile(name + ".json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &r))
	return archive, r
}

// pack returns the files of a node's data directory as a tar.gz.
func pack(t *testing.T, dir string) []byte {
	var archive bytes.Buffer
	zipped, err := gzip.NewWriterLevel(&archive, gzip.BestCompression)
	require.NoError(t, err)
	files := tar.NewWriter(zipped)
	require.NoError(t, errors.Join(files.AddFS(os.DirFS(filepath.Join(dir, "data"))), files.Close(), zipped.Close()))
	return archive.Bytes()
}

// unpack is the opposite of pack.
func unpack(t *testing.T, archive []byte, dir string) {
	cmd := exec.Command("tar", "-xzf", "-")
	cmd.Dir, cmd.Stdin = filepath.Join(dir, "data"), bytes.NewReader(archive)
	require.NoError(t, os.Mkdir(cmd.Dir, 0o700))
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}
