package pgdb

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestHosts_chooseTheNewestPrimaryAndStayWithIt(t *testing.T) {
	type answer struct {
		host  int
		found server
		err   error
	}
	old, promoted, other := server{"s", "01"}, server{"s", "02"}, server{"t", "09"}
	for name, c := range map[string]struct {
		answers []answer
		want    string
		moved   bool // by the last one
	}{
		"the first of two ways to one server": {[]answer{{1, old, nil}, {0, old, nil}}, "a", false},
		"a standby comes first":               {[]answer{{1, old, nil}, {0, server{}, errReadOnly}}, "b", true},
		"a promotion while the old one hangs": {[]answer{{0, old, nil}, {1, promoted, nil}}, "b", true},
		"a former primary at the start":       {[]answer{{1, promoted, nil}, {0, old, nil}}, "b", true},
		"no way back to that":                 {[]answer{{0, old, nil}, {1, promoted, nil}, {1, server{}, errReadOnly}, {0, old, nil}}, "b", false},
		"an address that follows the primary": {[]answer{{0, old, nil}, {0, promoted, nil}}, "a", true},
		"an unrelated server":                 {[]answer{{0, old, nil}, {1, other, nil}}, "a", false},
		"servers that do not tell":            {[]answer{{0, server{}, nil}, {0, server{}, errReadOnly}, {1, server{}, nil}}, "b", true},
	} {
		h := newHosts([]string{"a", "b"})
		moved := false
		for _, a := range c.answers {
			moved = h.see(h.all[a.host], a.found, a.err)
		}
		assert.Equal(t, c.want, h.chosen.address, name)
		assert.Equal(t, c.moved, moved, name)
	}
}

func TestSafeguards_areMissedOnlyIfTheyWereThere(t *testing.T) {
	safe := Settings{Fsync: true, FullPageWrites: true, SynchronousCommit: "on", StandbyNames: "*", Standbys: 1}
	for want, weaken := range map[string]func(*Settings){
		warnPages:        func(s *Settings) { s.FullPageWrites = false },
		warnLocal:        func(s *Settings) { s.SynchronousCommit = "local" },
		warnAsynchronous: func(s *Settings) { s.StandbyNames = "" },
	} {
		weak := safe
		g := Safeguards{}
		weaken(&weak)
		assert.Equal(t, []string{"", "", want}, []string{g.Weakened(weak), g.Weakened(safe), g.Weakened(weak)})
	}
}
