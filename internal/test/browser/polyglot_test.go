package browser

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

// startPolyglot runs the command of examples/polyglot, and returns the URL of its page. At the end of the test, it checks
// that SIGTERM ends all its processes.
func startPolyglot(t *testing.T) string {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	printed := func() string { text, _ := os.ReadFile(log.Name()); return string(text) }
	c := harness.Command(t.Context(), "../../../examples/polyglot/start.sh", "0")
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
	c.Stdout, c.Stderr, c.WaitDelay = log, log, Limit
	// All processes inherit this pipe, so it is at its end only when the last of them has gone.
	alive, inherited, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	c.ExtraFiles = []*os.File{inherited}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	inherited.Close()
	gone := make(chan struct{})
	go func() { alive.Read(make([]byte, 1)); close(gone) }()
	t.Cleanup(func() {
		defer log.Close()
		defer alive.Close()
		if c.Wait(); !c.ProcessState.Success() {
			t.Errorf("start.sh: %v", c.ProcessState)
		}
		select {
		case <-gone:
		case <-time.After(Limit):
			t.Error("start.sh has left a process behind")
		}
		if t.Failed() {
			t.Log(printed())
		}
	})
	for { // A first build has no limit but that of the test.
		if found := regexp.MustCompile(`Open (http://\S+)\n`).FindStringSubmatch(printed()); found != nil {
			return found[1]
		}
		select {
		case <-gone:
			t.Fatal("start.sh has ended without an address")
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func TestPolyglot(t *testing.T) {
	script, err := os.ReadFile(*axe)
	if err != nil {
		t.Fatal(err)
	}
	url := startPolyglot(t)
	open := func(t *testing.T) *Tab {
		tab := NewTab(chromium, url, t.Fatal)
		t.Cleanup(func() {
			for _, problem := range tab.Problems() {
				t.Errorf("the browser has logged: %s", problem)
			}
			tab.Close()
		})
		tab.Open("/")
		return tab
	}
	submit := func(tab *Tab, text string) {
		until[bool](tab, "paste", `text => { document.querySelector("textarea").value = text; return true }`, text)
		tab.Press("Start")
	}
	// drawn returns the words of the picture, once the browser has shown it.
	drawn := func(tab *Tab) string {
		until[bool](tab, "see the picture", `() => [...document.images].some(i => i.checkVisibility() && i.complete && i.naturalWidth) || null`)
		return tab.Eval(`fetch(document.images[0].src).then(r => r.text()).then(svg =>
			[...new DOMParser().parseFromString(svg, "image/svg+xml").querySelectorAll("text")].map(e => e.textContent).join(" "))`)
	}

	t.Run("shows the result, also after a reload, and is accessible", func(t *testing.T) {
		tab := open(t)
		tab.Press("Start")
		tab.See("The most frequent word is “that” (13×).")
		tab.Open("/?" + tab.Eval("location.hash"))
		if words := drawn(tab); !strings.HasPrefix(words, "that here nation ") {
			t.Errorf("the picture has %q", words)
		}
		tab.Eval(string(script) + `;""`)
		for _, width := range []int64{1280, 360} {
			for _, scheme := range []string{"light", "dark"} {
				tab.Look(width, scheme)
				findings := tab.Eval(`axe.run({resultTypes: ["violations"], preload: false}).then(r => r.violations.map(v => v.id + ": " + v.nodes[0].html.slice(0, 200))
					.concat(document.documentElement.scrollWidth > innerWidth ? ["the page is too wide"] : []).join("\n"))`)
				if findings != "" {
					t.Errorf("at %d pixels, %s:\n%s", width, scheme, findings)
				}
			}
		}
	})

	t.Run("shows progress until it is cancelled", func(t *testing.T) {
		tab := open(t)
		// So many words take many minutes, so the task cannot end before its progress is seen.
		var text strings.Builder
		for i := range 2000 {
			fmt.Fprintf(&text, "<img/src=x/onerror=hacked=%d> ", i)
		}
		tab.Type("limit", "2000")
		submit(tab, text.String())
		tab.See("Python is placing “<img/src=x/onerror=hacked=")
		until[bool](tab, "the bar moves", `() => { const {value} = document.querySelector("progress"); return value > 0 && value < 1 || null }`)
		tab.Press("Cancel")
		tab.See("The cloud is cancelled.")
	})

	t.Run("shows hostile text as text", func(t *testing.T) {
		tab := open(t)
		const word = `</text><script>hacked=1</script>&`
		submit(tab, word+" "+word+" "+hostile)
		tab.See("The most frequent word is “" + word + "” (2×).")
		if words := drawn(tab); words != word+" ><img src=x" {
			t.Errorf("the picture has %q", words)
		}
		if tab.Eval(`String(window.hacked || document.querySelector("main script, #note *"))`) != "null" {
			t.Error("the page lets a hostile text through")
		}
	})

	t.Run("shows errors", func(t *testing.T) {
		tab := open(t)
		submit(tab, "a b c")
		tab.See("The text has no word of 4 to 40 characters.")
		submit(tab, strings.Repeat("long ", 20_001))
		tab.See("text: Too big")
		const id = "01900000-0000-7000-8000-000000000000"
		tab.Open("/?#" + id + "/" + id)
		tab.See("There is no such cloud, or it is no longer kept.")
	})
}
