package browser

import (
	"strings"
	"testing"
)

func TestErasure_leadsFromASearchThroughAPreviewToItsEnd(t *testing.T) {
	s := start(t)
	s.add("mail", Object{"kind": "send", "fairnessKey": "acme"}, 3)
	s.add("mail", Object{"kind": "send", "fairnessKey": "globex"}, 2)
	s.Open("/tasks?fairness-key=acme")
	s.Press("Erase all that match…")
	s.See("You see a preview first.")
	s.Press("Preview")
	s.See("Erase 3 tasks?")
	s.Press("Change the selection")
	s.See("You see a preview first.")
	s.Press("Preview")
	s.See("Erase 3 tasks?")
	if address := s.Eval(`location.href`); strings.Contains(address, "acme") {
		t.Errorf("the address %s has the filter", address)
	}
	s.Type("confirm", "default")
	s.Press("Erase 3 tasks")
	s.See("No file of any member has the tasks any more.")
	s.Press("Erasures")
	s.See("preview, done")
	if out := s.run("task", "list", "mail", "-q"); len(strings.Fields(out)) != 2 {
		t.Errorf("the tasks that are left are %s", out)
	}
}
