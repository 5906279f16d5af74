package oldclients

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
)

func TestDirect_ofTheReleaseWorksUnderEveryPlacementAndDuringASwitch(t *testing.T) {
	forEachRelease(t, func(t *testing.T, commit string) {
		source, err := releases.Source(t.Context(), commit)
		require.NoError(t, err)
		// A file that is named on the command line gets its imports from the module of the working directory.
		program := filepath.Join(t.TempDir(), "direct")
		out, err := run(t, source, "go", "build", "-buildvcs=false", "-o", program, filepath.Join(root, "internal/test/oldclients/testdata/direct/main.go"))
		require.NoError(t, err, out)

		c := harness.StartCluster(t, harness.Layout{Members: 3})
		command := func(line string) string {
			out, err := c[0].Run(t.Context(), strings.Fields(line)...)
			require.NoError(t, err)
			return out
		}
		command("queue create q --partitions 16")
		var members struct{ Nodes []map[string]any }
		require.NoError(t, json.Unmarshal([]byte(command("cluster members -o json")), &members))
		var nodes []string
		for _, n := range members.Nodes {
			nodes = append(nodes, n["name"].(string)+"="+n["internal_address"].(string))
		}
		for _, placement := range []string{"master", "ring", "master"} {
			command("cluster placement --over 3s " + placement)
			for switching := true; switching; {
				switching = strings.Contains(command("cluster placement -o json"), "switch_end")
				out, err := runBounded(t, program, nodes...)
				require.NoError(t, err, out)
			}
		}
	})
}
