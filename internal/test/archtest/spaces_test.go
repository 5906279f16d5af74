package archtest

import (
	"io/fs"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const spaceTable = "shard/keyspace/spaces.go"

func TestSpaces_areDistinctAndNoNewOneIsAmongTheUsers(t *testing.T) {
	text, err := os.ReadFile("../../" + spaceTable)
	require.NoError(t, err)
	names := map[uint64]string{}
	high := map[uint64]string{}
	for _, m := range regexp.MustCompile(`(\w+) +Space += (\S+)`).FindAllStringSubmatch(string(text), -1) {
		n, err := strconv.ParseUint(m[2], 0, 8)
		require.NoError(t, err, m[0])
		assert.Empty(t, names[n], "%s has the same number", m[1])
		names[n] = m[1]
		if n >= 64 {
			high[n] = m[1]
		}
	}
	assert.Equal(t, map[uint64]string{
		64: "FirstUser", 68: "Kept", 69: "KeptBodies", 70: "Results", 71: "KeptDue", 72: "Readers", 73: "Checkpoints", 74: "Journals",
	}, high, "a new space needs a number below 64")
}

func TestSpaces_areNumberedInOneTable(t *testing.T) {
	numbered := regexp.MustCompile(`\bSpace( += |\()(\d|iota)`)
	internal := os.DirFS("../..")
	var files []string
	require.NoError(t, fs.WalkDir(internal, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}
		text, err := fs.ReadFile(internal, name)
		if strings.Contains(string(text), "Space") && numbered.Match(text) {
			files = append(files, name)
		}
		return err
	}))
	assert.Equal(t, []string{spaceTable}, files)
}
