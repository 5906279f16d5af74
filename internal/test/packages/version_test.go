//go:build linux

package packages

import (
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/version"
)

func TestReleaseAll_givesEverythingOneVersion(t *testing.T) {
	need(t, "git", "python3", "npm", "helm")
	t.Setenv("TZ", "UTC")
	source := clone(t)
	commit := run(t, "git", "-C", source, "rev-parse", "HEAD")[:8]
	untagged := version.Release + "+" + run(t, "git", "-C", source, "log", "-1", "--format=%cd", "--date=format-local:%Y%m%d%H%M%S") + ".g" + commit
	// The second release replaces the first, in the same directory.
	for _, c := range []struct{ name, tag, version, python, program string }{
		{"untagged", "", untagged, untagged, version.Release},
		{"tagged", "v1.2.3-rc.1", "1.2.3-rc.1", "1.2.3rc1", "v1.2.3-rc.1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.tag != "" {
				run(t, "git", "-C", source, "update-ref", "refs/tags/"+c.tag, "HEAD")
			}
			out := source + "/dist"
			app := t.TempDir()
			run(t, "make", "-C", source, "release-all", "PLATFORMS=linux/"+runtime.GOARCH, "DIST=dist")
			assert.Equal(t, "!! dist/", run(t, "git", "-C", source, "status", "--porcelain", "--ignored"))
			checkSums(t, out)
			assert.Contains(t, run(t, "tar", "-tf", out+"/switchyard_"+c.version+"_linux_"+runtime.GOARCH+".tar.gz"), "/docs/img/")

			wheels, _ := filepath.Glob(out + "/switchyard_sdk*-" + c.python + "-*.whl")
			require.Len(t, wheels, 2)
			run(t, "python3", "-m", "venv", app)
			run(t, app+"/bin/pip", "install", wheels[0], wheels[1])
			assert.Equal(t, c.version+" "+c.version, run(t, app+"/bin/python", "-c",
				`import switchyard_sdk.worker; from importlib.metadata import version; print(version("switchyard-sdk"), version("switchyard-sdk-server"))`))
			assert.Equal(t, c.program, strings.Fields(run(t, app+"/bin/switchyard", "version"))[1])

			run(t, "npm", "install", "--no-audit", "--prefix", app, out+"/switchyard-sdk-"+c.version+".tgz")
			assert.Equal(t, c.version, run(t, "env", "-C", app, "node", "-p",
				`require("@switchyard/sdk/worker"); require("@switchyard/sdk/package.json").version`))

			chart := out + "/switchyard-" + c.version + ".tgz"
			assert.Contains(t, run(t, "helm", "show", "chart", chart), "\nversion: "+c.version)
			assert.Contains(t, run(t, "helm", "template", chart), "switchyard:"+strings.ReplaceAll(c.version, "+", "-"))
		})
	}
}
