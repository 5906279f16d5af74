package browser

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/cdproto/security"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

// holds waits until a JavaScript expression is true.
func (s *scene) holds(expression string) {
	s.t.Helper()
	until[bool](s.Tab, expression, `() => !!(`+expression+`) || null`)
}

func TestQuestion_isAskedInADialogAboveItsPage(t *testing.T) {
	script, err := os.ReadFile(*axe)
	s := start(t)
	s.must(err)
	s.add("mail", Object{"kind": "send"}, 3)
	s.Open("/tasks?queue=mail&select=all")
	s.Press("Cancel tasks")
	s.holds(`document.querySelector("dialog[open] h2")?.innerText == "Cancel 3 tasks in mail?" && location.pathname == "/console/tasks"`)
	s.Eval(string(script) + `;""`)
	if findings := s.Eval(`axe.run({preload: false}).then(r => r.violations.map(v => v.id + ": " + v.nodes[0].html).join("\n"))`); findings != "" {
		t.Error(findings)
	}
	s.do(chromedp.KeyEvent(kb.Escape))
	s.holds(`!document.querySelector("dialog[open]") && document.activeElement.innerText == "Cancel tasks"`)
	s.Press("Cancel tasks")
	s.Press("Back")
	s.holds(`!document.querySelector("dialog[open]") && location.search.includes("select=all")`)

	s.Press("Cancel tasks")
	s.holds(`document.querySelector("dialog[open]")`)
	s.Type("confirm", "male\r")
	s.holds(`document.querySelector("dialog[open]")?.innerText.includes("the name does not match")`)
	s.expect("mail", counts{Ready: 3})
	s.Type("confirm", "mail\r")
	s.expect("mail", counts{})
	s.holds(`!document.querySelector("dialog[open]") && location.search == "?queue=mail"`)
}

func TestTasks_offerNewerOnesAndKeepWhatIsTicked(t *testing.T) {
	s := start(t)
	s.add("mail", Object{"kind": "send"}, 2)
	s.Open("/tasks?queue=mail")
	s.do(chromedp.KeyEvent("jxjx"))
	s.See("Change the 2 selected tasks")
	s.add("mail", Object{"kind": "send"}, 12)
	s.See("12 newer")
	s.holds(`document.querySelectorAll("tbody tr").length == 2 && document.querySelectorAll("tbody :checked").length == 2`)
	s.Press("12 newer")
	s.See("14 match.")
}

func TestRow_staysInPlaceWhenAnOperationAppearsAboveIt(t *testing.T) {
	s := start(t)
	s.kill("hooks", Object{"kind": "deliver"}, 30, refused)
	s.Open("/tasks?queue=hooks")
	s.do(chromedp.KeyEvent("j"))
	const top = `String(Math.round(document.activeElement.closest("tr").getBoundingClientRect().top / 4))`
	s.holds(`document.activeElement.closest("tr")`)
	before := s.Eval(top)
	s.must(s.Call(t.Context(), "/queues/hooks/tasks:update", Object{"all": true, "action": "TASK_ACTION_REDRIVE", "rateLimit": 0.01}, nil))
	s.See("Redriving")
	if after := s.Eval(top); after != before {
		t.Errorf("the row has moved from %s to %s", before, after)
	}
}

func TestFreshServer_hasAGoProgramThatRuns(t *testing.T) {
	s := start(t)
	s.Open("/")
	s.Press("Go")
	s.See("package main")
	file := filepath.Join(t.TempDir(), "main.go")
	s.must(os.WriteFile(file, []byte(s.Eval(`document.querySelector("pre").innerText`)), 0o600))
	program := harness.Command(t.Context(), "go", "run", file)
	program.Dir = "../../.." // The module there has the SDK.
	if out, err := program.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s.See("Task received")
}

func TestTLS_keepsTheSessionAndTheStream(t *testing.T) {
	s := prepare(t)
	s.run("cert", "ca", "--dir", ".")
	s.run("cert", "node", "n1", "127.0.0.1", "--dir", ".")
	s.ClientEnv = []string{"SWITCHYARD_CA=ca.pem"}
	s.startWith(`
admin: {shared: true}
console: {shared: true}
tls: {cert: n1.pem, key: n1-key.pem}
`)
	s.console = "https://" + s.Addr + "/console"
	_, err := chromedp.Call(s.ctx, security.SetIgnoreCertificateErrors, security.SetIgnoreCertificateErrorsParams{Ignore: true})
	s.must(err)
	s.Key = s.run("access", "key", "add", "boss", "--can", "admin")
	s.SignIn(s.Key)
	s.See("Add the first task.")
	s.run("add", "thumbnails", "cat.jpg")
	s.Press("Task received")
	s.Press("select the one")
	s.Press("Cancel tasks")
	s.Type("confirm", "thumbnails\r")
	s.See("Cancelled 1 task")
}
