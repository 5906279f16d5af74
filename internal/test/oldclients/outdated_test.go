package oldclients

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// outdated has the tests of a release that describe a limit of its SDK, and so cannot pass with the current one. Each comes with
// what the page on upgrading says about the change.
var outdated = map[string]map[string]string{
	"e1517758/python": {
		"test_what_cannot_be_delivered_raises": "Celery messages over the payload limit",
		"test_options_cover_the_protocol":      "`QueueSettings` has more fields",
	},
	"e1517758/typescript": {
		"a Date where the schema takes no string is refused": "A `Date` is accepted",
		"waits for a task which has not run fails the drain": "wait for another task inside `drain`",
		"bundles without Node.js, in under 15 KB":            "no longer fits in 15 KB",
	},
	"04c242f4/typescript": {
		"bundles without Node.js, in under 18 KB": "about 21 KB",
		"a timeout shortens the wait":             batchesWait,
	},
	"229672a9/python": {
		"test_a_wait_lets_parallel_steps_finish_and_is_no_failure": "Waits run together.",
	},
	"229672a9/typescript": {
		"bundles without Node.js, in under 17 KB": "between 17 and 18 KB",
		"a race keeps its winner":                 "only when no step is running",
		"steps share a request without defaults":  "`journalVersion`",
	},
}

const batchesWait = "a batch handler waits its full time"

// outdatedLines is like outdated for one check in a test whose other checks still hold.
var outdatedLines = map[string]map[edit]string{
	"04c242f4": {
		{"python/tests/test_batch_handlers.py", `    assert task.using(timeout=5).add(".").result(120)[0] == 1`, ""}: batchesWait,
	},
}

// leftOut returns the names of the tests that do not run with the SDK in a directory.
func leftOut(commit, language, from string) []string {
	if from == filepath.Join(root, "sdk", language) {
		return slices.Sorted(maps.Keys(outdated[commit+"/"+language]))
	}
	return nil
}

func TestOutdatedTests_areExplainedInTheUpgradeNotes(t *testing.T) {
	for _, tests := range outdated {
		for name, listed := range tests {
			require.NoError(t, checkListed(listed), name)
		}
	}
	for _, lines := range outdatedLines {
		for line, listed := range lines {
			require.NoError(t, checkListed(listed), line.path)
		}
	}
}

// edit replaces text in a file of a release's tests. The path is relative to sdk/.
type edit struct{ path, old, new string }

// repairs correct tests that would fail with their own release too.
var repairs = map[string][]edit{
	"e1517758": nearerDate,
	"229672a9": nearerDate,
}

// On 1 and 2 January, the next year's 3 January is more than a year away, which no server accepts.
var nearerDate = []edit{
	{"typescript/test/adds.test.ts", "new Date(Date.UTC(new Date().getUTCFullYear() + 1, 0, 3))", thirdOfNextMonth},
	{"typescript/test/adds.test.ts", `"-01-03T00:00:00"`, thirdOfNextMonth + ".toISOString().slice(0, 19)"},
}

const thirdOfNextMonth = "new Date(Date.UTC(new Date().getUTCFullYear(), new Date().getUTCMonth() + 1, 3))"

// adaptations let a release's unit tests run with the current SDK, although they depend on how its SDK was built, or on
// the wording of a message. Public names never belong here; the SDKs' baselines say which those are.
var adaptations = map[string][]edit{
	"e1517758": slices.Concat(movedTransport, longerHint, []edit{
		{"python/tests/test_demand.py", "lane", "subscription"},
	}),
	"229672a9": slices.Concat(movedTransport, movedRoutes, longerHint, []edit{
		{"python/tests/test_demand.py", "lane", "subscription"},
		{"python/tests/test_failures.py", "worker.ramp import Ramp", "worker.slow_start import SlowStart as Ramp"},
		{"python/tests/test_transactions.py", "_RELAY_PATIENCE", "_RELAY_TIMEOUT"},
		{"python/tests/test_tasks.py", `- {"fairness_rate_limit"}`, `- {"fairness_rate_limit", "limit_dead_runs", "limit", "breaker"}`},
		// That SDK could not read a chunked answer to a lone add, and so needed a fourth request.
		{"typescript/test/direct.test.ts", "false,\n    4,", "false,\n    3,"},
	}),
	"04c242f4": slices.Concat(movedTransport, movedRoutes, movedTestServer, []edit{
		{"python/tests/test_adds.py", "body, limit, interrupt):", "body, limit, interrupt, *_):"},
		{"python/tests/test_adds.py", "switchyard_sdk._adds import", "switchyard_sdk._adds._senders import"},
		{"python/tests/test_adds.py", "switchyard_sdk._http", "switchyard_sdk._transport._http"},
		{"python/tests/test_changed_values.py", "_values, current_job", "current_job\nfrom switchyard_sdk._json import _values"},
		{"python/tests/test_codecs.py", "decode_or_defer(stored)", `decode_or_defer(stored, "payload")`},
		{"python/tests/test_codecs.py", "Offload, ValueUnavailable", "Offload, ValueInfo, ValueUnavailable"},
		{
			"python/tests/test_codecs.py",
			`signal["task"].upper(), signal["name"], msgspec.Raw(signal["json"])`,
			`signal["name"], msgspec.Raw(signal["json"]), ValueInfo("signal", id=signal["task"].upper())`,
		},
		{"python/tests/test_codecs.py", `"NoneType"`, `"returned None"`},
		{"python/tests/test_step_branches.py", "switchyard_sdk._http", "switchyard_sdk._transport._http"},
		{"python/tests/test_step_calls.py", "switchyard_sdk._http", "switchyard_sdk._transport._http"},
		{"python/tests/test_tasks.py", `- {"fairness_rate_limit"}`, `- {"fairness_rate_limit", "limit", "breaker"}`},
	}),
}

var movedTransport = []edit{
	{"python/tests/test_celery.py", ", _http\n", "\nfrom switchyard_sdk._transport import _http\n"},
	{"python/tests/test_http.py", "switchyard_sdk._connection", "switchyard_sdk._transport._connection"},
}

var movedRoutes = []edit{
	{"python/tests/test_hints.py", "switchyard_sdk._http", "switchyard_sdk._transport._http"},
	{"python/tests/test_hints.py", "switchyard_sdk._routes", "switchyard_sdk._transport._routes"},
}

var longerHint = []edit{
	{"typescript/test/adds.test.ts", `"use unique: { value, window"`, `"unique: { value, window"`},
}

// That test starts its own server, by overriding a private method of Yard.
var movedTestServer = []edit{
	{"python/tests/test_full_disk.py", "import urllib.request\n", "import types\nimport unittest.mock\nimport urllib.request\n"},
	{"python/tests/test_full_disk.py", "self._server", "self._process"},
	{"python/tests/test_full_disk.py", "    def _start(", `    def __enter__(self):
        def server(_, directory):
            address = self._start(directory)
            return types.SimpleNamespace(address=lambda: address, stop=lambda: None, jumped=lambda: 0)

        with unittest.mock.patch("switchyard_sdk.testing.Server", server):
            return super().__enter__()

    def _start(`},
}

// apply makes the edits in a copy of a release.
func apply(t *testing.T, tree string, edits []edit) {
	t.Helper()
	for _, e := range edits {
		path := filepath.Join(tree, "sdk", e.path)
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Contains(t, string(content), e.old, "an edit of %s matches nothing", e.path)
		edited := strings.ReplaceAll(string(content), e.old, e.new)
		require.NoError(t, os.WriteFile(path, []byte(edited), 0o644))
	}
}
