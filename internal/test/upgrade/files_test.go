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

	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var store = flag.String("store", "", "the release whose files the tests named TestStore... write into testdata")

// The files of a release in testdata are named after its commit, and end like this.
const (
	directoryFile  = ".tar.gz"
	reportFile     = ".json" // also that of the backup
	backupFile     = ".backup.tar.gz"
	dumpFile       = ".postgres.sql.gz"
	dumpReportFile = ".postgres.json"

	outboxFile       = ".outbox.sql.gz"
	outboxReportFile = ".outbox.json"
)

func TestStore(t *testing.T) {
	needsStoring(t, directoryFile)
	archive, r := fill(t, *store, nil)
	save(t, reportFile, r.lines())
	save(t, directoryFile, archive)
}

// TestStoreBackup keeps a backup of that directory that is encrypted, and has changes on top of an earlier one.
func TestStoreBackup(t *testing.T) {
	needsStoring(t, backupFile)
	program, err := releases.Program(t.Context(), *store)
	require.NoError(t, err)
	archive, r := stored(t, *store)
	u := open(t, program, *store, archive, r)
	target := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(target, "data"), 0o700))
	key := filepath.Join(target, "data", "key")
	u.run("backup key " + key)
	for _, command := range []string{"create", "create", "prune --keep-last 1"} {
		u.run("backup " + command + " " + filepath.Join(target, "data") + " --key-file " + key)
	}
	save(t, backupFile, pack(t, target))
}

func TestStoreDump(t *testing.T) {
	needsStoring(t, dumpFile)
	dump, r := fill(t, *store, pgtest.New(t))
	save(t, dumpReportFile, r.lines())
	save(t, dumpFile, dump)
}

// needsStoring skips a test unless it is asked to write a file that is missing.
func needsStoring(t *testing.T, ending string) {
	if *store == "" {
		tier.LeaveTo(t, "record-release")
	}
	if _, err := os.Stat(filepath.Join("testdata", *store+ending)); err == nil {
		t.Skip("the files of a release never change")
	}
}

func save(t *testing.T, ending string, content []byte) {
	require.NoError(t, os.WriteFile(filepath.Join("testdata", *store+ending), content, 0o644))
}

// lines returns the report as JSON, with one line for each answer, step and task.
func (r report) lines() []byte {
	starts := regexp.MustCompile(`\{"(method|command)":|\{"namespace":"[^"]*","queue":"[^"]*",("stickyWorker":"[^"]*",)?"id":"[^"]*","content"`)
	return []byte(starts.ReplaceAllString(encode(r), "\n$0") + "\n")
}

func fixture(t *testing.T, commit, ending string) []byte {
	content, err := os.ReadFile(filepath.Join("testdata", commit+ending))
	require.NoError(t, err, "for a new release, run: make record-release COMMIT=%s", commit)
	return content
}

func storedReport(t *testing.T, commit, ending string) (r report) {
	require.NoError(t, json.Unmarshal(fixture(t, commit, ending), &r))
	return r
}

// stored returns the directory of a release, and its report.
func stored(t *testing.T, commit string) (archive []byte, r report) {
	return fixture(t, commit, directoryFile), storedReport(t, commit, reportFile)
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
