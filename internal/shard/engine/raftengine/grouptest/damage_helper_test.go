package grouptest

import (
	"bytes"
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// spoil flips a bit in the middle of what was written to one file below dir: of those whose path
// contains part, the one with the most in it.
func spoil(t *testing.T, dir, part string) {
	t.Helper()
	// A running member may be replacing its snapshot.
	await.NoError(t, "a file for "+part+" is damaged", func() error { return trySpoil(dir, part) })
}

func trySpoil(dir, part string) error {
	var victim string
	var most []byte
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.Contains(path, part) {
			return err
		}
		text, err := os.ReadFile(path)
		if text = bytes.TrimRight(text, "\x00"); len(text) > len(most) { // files of the log are made longer than they are
			victim, most = path, text
		}
		return err
	})
	if err != nil || victim == "" {
		return cmp.Or(err, fs.ErrNotExist)
	}
	f, err := os.OpenFile(victim, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	at := len(most) / 2
	_, err = f.WriteAt([]byte{most[at] ^ 4}, int64(at))
	return err
}

func files(t *testing.T, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func (g *group) identities() (all []string) {
	for _, m := range g.members {
		all = append(all, m.engine.Identity())
	}
	return all
}

// wantRebuilt waits until the others have rebuilt those members that were damaged, while all are under a
// supervisor.
func (g *group) wantRebuilt(was []string, damaged func(*member) bool) {
	g.t.Helper()
	for i, victim := range g.members {
		if !damaged(victim) {
			continue
		}
		await.True(g.t, "member "+victim.id+" is rebuilt", func() bool {
			for _, m := range g.members {
				m.revive()
			}
			return victim.engine.Identity() != was[i] && victim.votes()
		})
	}
}

// endEachTermAfter cuts the network whenever there has been a leader for d, until a member stops.
func (g *group) endEachTermAfter(d time.Duration) {
	g.t.Helper()
	var elected time.Time
	await.True(g.t, "a member stops", func() bool {
		led := slices.ContainsFunc(g.members, func(m *member) bool { return m.engine.Status().Master != "" })
		if !led {
			elected = time.Now()
		}
		stopped := slices.ContainsFunc(g.members, func(m *member) bool { return len(m.fatal) > 0 })
		for _, m := range g.members {
			m.cut.Store(led && !stopped && time.Since(elected) > d)
		}
		return stopped
	})
}

// addresses is what the members hear of each other by gossip.
func (g *group) addresses() map[string]string {
	all := make(map[string]string)
	for _, m := range g.members {
		all[m.id] = m.address
	}
	return all
}

// scanning is a machine that reads all rows when it begins.
type scanning struct{ list }

func (scanning) Reset(r engine.Reader) error {
	return r.Scan(firstKey, lastKey, false, func(_, _ []byte) bool { return true })
}
