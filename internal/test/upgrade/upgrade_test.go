package upgrade

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var fromHistory = flag.Bool("releases", false, "also let the program of each release fill a new directory; needs git history")

func TestDirectories_ofEveryReleaseOpenWholeAndDrain(t *testing.T) {
	t.Parallel()
	program := harness.Program(t)
	for _, commit := range releases.Commits() {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			openStored := func(t *testing.T) upgraded {
				archive, r := stored(t, commit)
				return open(t, program, commit, archive, r)
			}
			t.Run("as it is", func(t *testing.T) { openStored(t).verify() })
			t.Run("finished", func(t *testing.T) { openStored(t).finish().verify() })
			if commit != releases.Commits()[0] { // Its rows are migrated before they can be backed up.
				t.Run("from a backup", func(t *testing.T) { restoreStored(t, program, commit) })
			}
			t.Run("just written", func(t *testing.T) {
				if !*fromHistory {
					tier.LeaveTo(t, "upgrades")
				}
				archive, r := fill(t, commit, nil)
				// Only such a directory must still know the tasks that have ended.
				for i := range r.Answers {
					r.Answers[i].Fleeting = false
				}
				open(t, program, commit, archive, r).finish().verify()
			})
		})
	}
}

// upgraded is today's program on the directory of a release.
type upgraded struct {
	*node
	report
	commit string
}

func newUpgraded(t *testing.T, program, commit string, r report) upgraded {
	u := upgraded{newNode(t, program), r, commit}
	u.buckets = r.Buckets
	u.node.Key = r.Key
	return u
}

func open(t *testing.T, program, commit string, archive []byte, r report) upgraded {
	u := newUpgraded(t, program, commit, r)
	unpack(t, archive, u.Dir)
	u.check()
	u.start()
	return u
}

// finish raises the feature level, and restarts the server.
func (u upgraded) finish() upgraded {
	status := func() map[string]any { return decode(u.t, u.run("cluster upgrade status -o json")).(map[string]any) }
	before := status()
	assert.Equal(u.t, before["level"] != before["newest_level"], before["pending"], "%v", before)
	// A directory of the first has no way back, so its migration raises the level.
	if u.commit != releases.Commits()[0] {
		assert.EqualValues(u.t, cmp.Or(u.Level, 2), before["level"], "opening a directory must not raise its level")
	}
	u.run("cluster upgrade finish")
	u.stop()
	u.start()
	after := status()
	assert.Equal(u.t, after["newest_level"], after["level"])
	return u
}

// compare asks some of the questions that the release has answered.
func (u upgraded) compare(wanted func(exchange) bool) {
	for _, e := range u.Answers {
		if !wanted(e) {
			continue
		}
		answer := u.ask(e, withZeros)
		if e.Fleeting && changes("", refusal(codes.NotFound), answer) == nil {
			continue
		}
		if u.commit == releases.Commits()[0] {
			redefine(e.Answer, answer)
		}
		if u.commit == second {
			dropLaterFields(e.Answer)
		}
		if slices.Contains(releases.Since(fifth), u.commit) {
			dropKeptBytes(e.Answer)
		}
		correctKeepResult(e.Answer, answer)
		dropQueueWarnings(e.Answer)
		assert.Empty(u.t, changes("", lasting(e.Answer), answer), "%s%s %s", e.Command, e.Method, e.Request)
	}
}

func (u upgraded) verify() {
	u.compare(func(exchange) bool { return true })
	for _, e := range u.Steps {
		if !e.Until.IsZero() && time.Now().After(e.Until) {
			continue
		}
		require.Empty(u.t, changes("", e.Answer, u.ask(e, withZeros)), "%s%s %s", e.Command, e.Method, e.Request)
	}
	u.readEncoded(u.Encoded)
	u.drain(u.Tasks)
	u.run("shard check")
	u.stop()
	u.check()
}

// redefine changes an answer of the first release where the second gave a field another meaning.
func redefine(was, is any) {
	switch was := was.(type) {
	case []any:
		is, _ := is.([]any)
		for i := range min(len(was), len(is)) {
			redefine(was[i], is[i])
		}
	case map[string]any:
		is, _ := is.(map[string]any)
		for name := range was {
			redefine(was[name], is[name])
		}
		// The count of delayed tasks included those that wait for a retry.
		delayed, noDelayed := strconv.Atoi(fmt.Sprint(was["delayed"]))
		retrying, noRetrying := strconv.Atoi(fmt.Sprint(is["retrying"]))
		if noDelayed == nil && noRetrying == nil {
			was["delayed"] = strconv.Itoa(delayed - retrying)
		}
		// A task that has started cannot expire, but it still showed the time.
		if was["attempt"] != nil {
			delete(was, "expiresAt")
		}
	}
}
