package subprocess

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReportWriter_takesOutMarkedLinesHoweverTheyArrive(t *testing.T) {
	long := strings.Repeat("x", MaxVariable)
	in := "a\nMARK one\r\nMA\n\n+ echo MARK no\nMARK " + long + "\n" + long + long + "\nMARK two\nMAR"
	for _, size := range []int{1, 3, 4096, len(in)} {
		var rest bytes.Buffer
		var reports []string
		w := &reportWriter{mark: []byte("MARK "), rest: &rest, report: func(line string, cut bool) {
			reports = append(reports, fmt.Sprintf("%.3s %v", line, cut))
		}}
		for part := range slices.Chunk([]byte(in), size) {
			w.Write(part)
		}
		w.endLine()
		require.Equal(t, []string{"one false", "xxx true", "two false"}, reports, size)
		require.True(t, rest.String() == "a\nMA\n\n+ echo MARK no\n"+long+long+"\nMAR", size)
	}
}
