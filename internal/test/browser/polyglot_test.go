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
	sample, err := os.ReadFile("../../../examples/polyglot/sample.txt")
	if err != nil {
		t.Fatal(err)
	}
	upload := func(tab *Tab, name, content string) {
		until[bool](tab, "choose a file", `(name, content) => {
			const chosen = new DataTransfer()
			chosen.items.add(new File([Uint8Array.from(atob(content), c => c.charCodeAt(0))], name))
			document.querySelector("[type=file]").files = chosen.files
			return true
		}`, name, []byte(content))
		tab.Press("Upload")
	}
	// timeline follows the page's link to the console, in another tab.
	timeline := func(t *testing.T, tab *Tab) *Tab {
		console := open(t)
		console.Open(tab.Eval(`document.querySelector("#timeline").pathname`))
		return console
	}
	seeRows := func(console *Tab, n int, texts ...string) {
		until[bool](console, fmt.Sprintf("see %d rows with %q", n, texts), `(n, texts) =>
			[...document.querySelectorAll("tr")].filter(row => texts.every(text => row.innerText.includes(text))).length == n || null`, n, texts)
	}
	expectUnpublished := func(t *testing.T, tab *Tab) {
		t.Helper()
		if status := tab.Eval(`fetch("/published/" + location.hash.slice(1)).then(r => String(r.status))`); status != "404" {
			t.Errorf("a picture without approval has the status %s", status)
		}
	}
	// drawn returns the words of the picture, once the browser has shown it.
	drawn := func(tab *Tab) string {
		until[bool](tab, "see the picture", `() => [...document.images].some(i => i.checkVisibility() && i.complete && i.naturalWidth) || null`)
		return tab.Eval(`fetch(document.images[0].src).then(r => r.text()).then(svg =>
			[...new DOMParser().parseFromString(svg, "image/svg+xml").querySelectorAll("text")].map(e => e.textContent).join(" "))`)
	}

	t.Run("publishes after approval, with a live timeline in the console", func(t *testing.T) {
		tab := open(t)
		upload(tab, "sample.txt", string(sample))
		tab.See("The most frequent word is “that” (13×).")
		expectUnpublished(t, tab)

		console := timeline(t, tab)
		console.See("It waits for the signal “approval”")
		seeRows(console, 1, "scan step", "Completed")
		seeRows(console, 1, "merge step", "Completed")
		seeRows(console, 1, "count gather", "4 of 4 children completed")
		seeRows(console, 1, "approval wait", "Waiting")
		if n := console.Eval(`String(document.querySelectorAll("#timeline tr.child").length)`); n != "6" {
			t.Errorf("the timeline has %s children, not four of count and one each of layout and draw", n)
		}
		console.See("Scanning sample.txt")

		tab.Press("Approve")
		tab.See("The cloud is published.")
		if words := drawn(tab); !strings.HasPrefix(words, "that here nation ") {
			t.Errorf("the published picture has %q", words)
		}
		path := "/published/" + tab.Eval("location.hash.slice(1)")
		tab.See("Log Scanning sample.txt Go is counting the words of each part Python is placing the most frequent words " +
			"Go is drawing them Waiting up to an hour for approval Published at " + path)
		console.See("received “approval”")
		seeRows(console, 1, `"`+path)
	})

	t.Run("publishes nothing after a rejection", func(t *testing.T) {
		tab := open(t)
		upload(tab, "largest.txt", strings.Repeat("long ", 30_000))
		tab.See("“long” (30000×)")
		tab.Press("Reject")
		tab.See("The cloud is rejected.")
		late := tab.Eval(`fetch("/uploads/" + location.hash.slice(1) + "/approval",
			{method: "POST", headers: {"Content-Type": "application/json"}, body: "true"}).then(r => r.text())`)
		if late != "The review of this upload is over." {
			t.Errorf("a late approval gets %q", late)
		}
		expectUnpublished(t, tab)
	})

	t.Run("publishes nothing after the timeout", func(t *testing.T) {
		tab := open(t)
		upload(tab, "short.txt", "forgotten")
		tab.See("Publish it?")
		console := timeline(t, tab)
		console.See("It waits for the signal “approval”")
		server := Node{&harness.Node{Addr: console.Eval("location.host")}}
		if err := server.Call(t.Context(), "/queues/uploads/tasks/"+tab.Eval("location.hash.slice(1)")+":reschedule", Object{}, nil); err != nil {
			t.Fatal(err)
		}
		tab.See("Nobody approved the cloud in time.")
		expectUnpublished(t, tab)
	})

	t.Run("shows the review again after a reload, and is accessible", func(t *testing.T) {
		tab := open(t)
		upload(tab, "sample.txt", string(sample))
		tab.See("Publish it?")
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
		upload(tab, "many.txt", text.String())
		tab.See("Python is placing the most frequent words")
		tab.See("Python is placing “<img/src=x/onerror=hacked=")
		until[bool](tab, "the bar moves", `() => { const {value} = document.querySelector("progress"); return value > 0 && value < 1 || null }`)
		console := timeline(t, tab)
		console.See("Python is placing “<img/src=x/onerror=hacked=")
		tab.Press("Cancel")
		tab.See("The upload is cancelled.")
	})

	t.Run("shows hostile text as text", func(t *testing.T) {
		tab := open(t)
		const word = `</text><script>hacked=1</script>&`
		upload(tab, "%s"+word, word+" "+word+" "+hostile)
		tab.See("Scanning %s" + word)
		tab.See("The most frequent word is “" + word + "” (2×).")
		if words := drawn(tab); words != word+" ><img src=x" {
			t.Errorf("the picture has %q", words)
		}
		if tab.Eval(`String(window.hacked || document.querySelector("main script, #note *, #log div *"))`) != "null" {
			t.Error("the page lets a hostile text through")
		}
	})

	t.Run("shows errors", func(t *testing.T) {
		tab := open(t)
		for _, bad := range [][2]string{
			{"\x89PNG\r\n", "The file is not UTF-8 text."},
			{" \n", "The file is empty."},
			{"a b c", "The text has no word of 4 to 40 characters."},
			{strings.Repeat("x", 150_001), "The file is larger than 150 kB."},
		} {
			upload(tab, "bad.txt", bad[0])
			until[bool](tab, "see "+bad[1], `text => document.querySelector("#note").textContent == text || null`, bad[1])
		}
		const id = "01900000-0000-7000-8000-000000000000"
		tab.Open("/?#" + id)
		tab.See("There is no such upload, or it is no longer kept.")
	})
}
