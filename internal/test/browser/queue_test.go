package browser

import (
	"strings"
	"testing"
)

func TestSettings_lastChangeIsUndone(t *testing.T) {
	s := start(t)
	s.run("queue", "create", "mail", "--lease-time", "5m")
	s.run("queue", "update", "mail", "--lease-time", "10m")
	s.Open("/queue?queue=mail")
	s.See("Lease time 5 min → 10 min")
	s.Press("Undo")
	s.See("Undo the last change of mail?")
	s.Press("Undo")
	s.See("Undid the last change of mail.")
	if out := s.run("queue", "describe", "mail", "-o", "json"); !strings.Contains(out, `"last_change"`) || !strings.Contains(out, `"lease_time_seconds": 300`) {
		t.Fatalf("after the undo, the queue is %s", out)
	}
}
