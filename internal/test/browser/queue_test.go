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

func TestFailingQueue_leadsFromTheOverviewToAWholeTraceback(t *testing.T) {
	s := start(t)
	s.add("audit", Object{"kind": "log", "delay": "3600s"}, 1)
	frames := strings.Repeat("  File \"/app/mail/render.py\", line 7, in render\n    return render(part, customer)\n", 150)
	s.kill("emails", Object{"kind": "send"}, 100, "Traceback (most recent call last):\n"+frames+"KeyError: 'email'")
	s.Open("/")
	if row := s.Eval(`document.querySelector(".board tbody tr").innerText`); !strings.Contains(row, "emails") || s.Eval(`document.querySelector(".board td.dd").innerText`) != "100" {
		t.Errorf("the first row is %q", row)
	}
	s.PressIn("emails", "emails")
	s.See("Failed attempts per minute")
	s.Press("KeyError: 'email'")
	s.See("Most recent task")
	for _, width := range []int64{1280, 360} {
		s.Look(width, "light")
		if s.Eval(`{ const e = document.querySelector(".trace pre")
			String(e.innerText.endsWith("KeyError: 'email'") && e.scrollHeight <= e.clientHeight && e.clientWidth > .7 * innerWidth) }`) != "true" {
			t.Errorf("at %d pixels, the traceback is cut off or narrow", width)
		}
	}
}
