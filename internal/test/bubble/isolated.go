package bubble

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// isolatedEnv is set in a process that runs a single test.
const isolatedEnv = "SWITCHYARD_TEST_ISOLATED"

// Isolated is Test in a process of its own, and in parallel with other tests. Pebble, for one, keeps channels in global pools,
// and a channel must not leave its bubble.
func Isolated(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if os.Getenv(isolatedEnv) != "" {
		Test(t, test)
		return
	}
	t.Parallel()
	only := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run="+only, "-test.v", "-test.timeout=5m")
	cmd.Env = append(os.Environ(), isolatedEnv+"=1")
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Fatalf("it has not passed in its own process: %v", err)
	}
}
