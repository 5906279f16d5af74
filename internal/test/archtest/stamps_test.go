package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// The linker says nothing about a -X for a variable that has moved.
func TestLinkerFlags_nameVariablesThatExist(t *testing.T) {
	read := func(names ...string) string {
		text, err := os.ReadFile(filepath.Join("../../..", filepath.Join(names...)))
		require.NoError(t, err)
		return string(text)
	}
	for _, file := range []string{"Makefile", "tools/release/compile.go"} {
		flags := regexp.MustCompile(`-X \S*?/(internal/\S+?)\.(\w+)=`).FindAllStringSubmatch(read(file), -1)
		require.NotEmpty(t, flags, file)
		for _, flag := range flags {
			require.Regexp(t, `(?m)^var .*\b`+flag[2]+`\b.* string$`, read(flag[1], "version.go"), file)
		}
	}
}
