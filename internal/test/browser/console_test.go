package browser

import (
	"os"
	"strings"
	"testing"
)

const refused = "dial tcp 10.0.0.7:443: connection refused"

func TestFreshServer_ticksOffTheFirstTask(t *testing.T) {
	s := start(t)
	s.Open("/")
	s.See("Add the first task.")
	s.run("add", "thumbnails", "cat.jpg")
	s.Press("Task received") // The link comes over the stream.
	s.See("1 task matches.")
	s.Open(strings.TrimPrefix(s.Eval(`document.querySelector("a.id").getAttribute("href")`), "/console"))
	s.See("cat.jpg")
}

func TestTask_isFoundByItsErrorAndRedriven(t *testing.T) {
	for _, scripts := range []string{"with scripts", "without scripts"} {
		t.Run(scripts, func(t *testing.T) {
			s := start(t)
			s.kill("hooks", Object{"kind": "deliver"}, 30, refused)
			id := s.kill("hooks", Object{"kind": "deliver"}, 1, "mailbox is full")
			if scripts == "without scripts" {
				s.DisableScripts()
			}
			s.Open("/")
			s.Type("q", "mailbox is\r")
			s.See("1 task matches.")
			s.Press("Select " + id)
			s.Press("Redrive")
			s.See("Redrive 1 task in hooks?")
			s.Press("Redrive 1")
			s.expect("hooks", counts{Ready: 1, Dead: 30})
		})
	}
}

func TestOperation_on30000TasksShowsItsProgressAndStops(t *testing.T) {
	s := start(t)
	s.kill("hooks", Object{"kind": "deliver"}, 30_000, refused)
	s.kill("hooks", Object{"kind": "deliver"}, 5, "status 410 Gone")
	s.Open("/dead")
	s.PressIn("connection refused", "Redrive all")
	s.Type("rate", "50\r")
	s.See("Redriving tasks in hooks")
	progress := `document.querySelector("progress").getAttribute("value")`
	until[bool](s.Tab, "the progress moves", `first => `+progress+` != first || null`, s.Eval(progress))
	s.Press("Stop")
	s.See("then it was stopped")
	if c := s.counts("hooks"); c.Ready == 0 || c.Dead <= 5 || c.Ready+c.Dead != 30_005 {
		t.Fatalf("after the stop, the queue has %+v", c)
	}

	s.Press("See what still matches")
	s.Press("select all")
	s.See("are selected")
	s.Press("Redrive")
	s.Type("rate", "\r")
	s.expect("hooks", counts{Ready: 30_000, Dead: 5})
}

func TestQueue_isPurgedByTypingItsName(t *testing.T) {
	s := start(t)
	s.add("mail", Object{"kind": "send"}, 3)
	s.Open("/queue/purge?queue=mail")
	s.Type("confirm", "male\r")
	s.See("the name does not match")
	s.expect("mail", counts{Ready: 3})
	s.Type("confirm", "mail\r")
	s.See("Purged 3 tasks")
	s.expect("mail", counts{})
}

func TestForms_addATaskAndASchedule(t *testing.T) {
	s := start(t)
	s.Open("/tasks")
	s.Press("Add a task")
	s.Type("queue", "mail")
	s.Type("kind", "send")
	s.Type("payload", "hello")
	s.Press("Add the task")
	s.See("5 bytes")
	s.Press("Clone and edit")
	s.Press("Add the task")
	s.expect("mail", counts{Ready: 2})

	s.Open("/schedules")
	s.Press("New schedule")
	for name, text := range map[string]string{"name": "digest", "queue": "mail", "kind": "send", "when": "0 0 29 2 *"} {
		s.Type(name, text)
	}
	s.Press("Create the schedule")
	s.Press("Run now")
	s.Press("Run the schedule")
	s.expect("mail", counts{Ready: 3})
}

func TestKey_madeInTheConsoleHasOnlyItsRights(t *testing.T) {
	s := start(t)
	id := s.kill("hooks", Object{"kind": "deliver", "text": "card 4111"}, 1, refused)
	s.Key = s.run("access", "key", "add", "boss", "--can", "admin")
	s.SignIn(s.Key)
	s.Press("Access")
	s.Press("New key")
	s.Type("name", "support")
	s.Press("read")
	s.Press("Create the key")
	s.See("Copy it now")

	s.SignIn(s.Eval(`document.querySelector(".secret code").innerText`))
	s.Open("/task?queue=hooks&id=" + id)
	s.See(refused)
	for _, hidden := range []string{"4111", "Redrive", "Cancel", "Cluster", "Access"} {
		if strings.Contains(s.Text(), hidden) {
			t.Errorf("a reader sees %q", hidden)
		}
	}
	s.Open("/task/redrive?queue=hooks&id=" + id)
	s.See("You may not redrive tasks of hooks")
}

// hostile would run a script, ring a bell and turn the text around if a page let it.
const hostile = `"'><img src=x onerror=hacked=1><script>hacked=1</script>` + "\u202e\a"

// fill gives all pages something to show, and returns their paths. All texts that users choose end with suffix.
func (s *scene) fill(suffix string) (paths []string) {
	task := func() Object {
		return Object{"kind": "deliver" + suffix, "text": `{"to": 1}` + suffix, "headers": Object{"tenant": "acme" + suffix}, "fairnessKey": "gold" + suffix}
	}
	id := s.kill("hooks", task(), 30, refused+suffix)
	s.add("hooks", task(), 3)
	_, err := s.Poll(s.t.Context(), "hooks", "worker-2"+suffix, 2)
	s.must(err)
	s.must(s.Call(s.t.Context(), "/queues/hooks/schedules/hourly:put", Object{"spec": Object{"cron": "0 * * * *", "task": task()}, "owner": "shop"}, nil))
	s.must(s.Call(s.t.Context(), "/schedules:prune", Object{"owner": "shop"}, nil))
	kept, running := s.encode(suffix), s.encode(suffix)
	s.finish(kept, suffix)
	failed := s.encode(suffix)
	s.must(s.Call(s.t.Context(), "/queues/films/tasks:fail", Object{"failures": []Object{{"leaseToken": failed.LeaseToken, "notRetryable": true, "errorParts": Object{
		"type": "CodecError" + suffix, "message": "no such codec" + suffix, "stack": "at open (codec.js:7)\nat encode (film.js:12)" + suffix, "details": Object{"text": "av1" + suffix},
	}}}}, nil))
	s.must(s.Call(s.t.Context(), "/queues/hooks/tasks:update", Object{"all": true, "action": "TASK_ACTION_REDRIVE", "rateLimit": 0.01}, nil))
	paths = s.fillRuns(suffix)
	s.Key = s.run("access", "key", "add", "boss", "--can", "admin")
	return append(paths,
		"/", "/start", "/start?with=go", "/queues", "/queue?queue=hooks", "/queue/settings?queue=hooks", "/queue/purge?queue=hooks", "/tasks", "/tasks?queue=hooks&state=dead&select=all",
		"/tasks/change?queue=hooks&select=all&action=cancel", "/task?queue=hooks&id="+id, "/add?queue=hooks&clone="+id, "/dead", "/schedules",
		"/schedule/edit?queue=hooks&name=hourly", "/workers", "/workers?open=hooks+worker-2", "/cluster", "/cluster/check", "/access?log=1", "/key/new", "/queue?queue=missing", "/login",
		"/task?queue=films&id="+kept.ID, "/task?queue=films&id="+running.ID, "/task?queue=films&id="+failed.ID, "/tasks?queue=films&state=completed&payload=metro",
		"/tasks?text=acme", "/tasks?failed-with=*", "/erase", "/erasures",
	)
}

func TestPages_showHostileTextsAsText(t *testing.T) {
	s := start(t)
	paths := s.fill(strings.TrimSuffix(hostile, "\a"))
	s.kill("bells", Object{"kind": "ring", "text": hostile}, 1, hostile)
	s.SignIn(s.Key)
	shown := 0
	for _, path := range paths {
		s.Open(path)
		if s.Eval(`String(window.hacked || document.querySelector("img, body script") || /[\u202e\x07]/.test(document.body.innerText))`) != "false" {
			t.Errorf("%s lets a hostile text through", path)
		}
		if strings.Contains(s.Text(), `</script>\u202e`) {
			shown++
		}
	}
	if shown < 5 {
		t.Errorf("only %d pages show the text", shown)
	}
}

func TestPages_canBeReadWithoutScripts(t *testing.T) {
	s := start(t)
	paths := s.fill("")
	s.DisableScripts()
	s.SignIn(s.Key)
	for _, path := range paths {
		s.Open(path)
		if s.Eval(`String(!window.htmx && document.querySelector("h1").checkVisibility())`) != "true" {
			t.Errorf("%s has no heading, or runs scripts", path)
		}
	}
}

func TestPages_areAccessibleAndFitTheScreen(t *testing.T) {
	script, err := os.ReadFile(*axe)
	s := start(t)
	s.must(err)
	paths := s.fill("")
	s.SignIn(s.Key)
	for _, path := range paths {
		s.Open(path)
		s.Eval(string(script) + `;""`)
		for _, width := range []int64{1280, 360} {
			for _, scheme := range []string{"light", "dark"} {
				s.Look(width, scheme)
				findings := s.Eval(`axe.run({resultTypes: ["violations"], preload: false}).then(r => {
					const found = r.violations.map(v => v.id + ": " + v.nodes[0].html.slice(0, 200) + " " + v.nodes[0].failureSummary)
					if (document.documentElement.scrollWidth > innerWidth) found.push("the page is " + document.documentElement.scrollWidth + " pixels wide")
					return found.join("\n")
				})`)
				if findings != "" {
					t.Errorf("%s at %d pixels, %s:\n%s", path, width, scheme, findings)
				}
			}
		}
	}
}

func TestDead_redrivesWhatTheFieldShowsWithoutEnter(t *testing.T) {
	for _, scripts := range []string{"with scripts", "without scripts"} {
		t.Run(scripts, func(t *testing.T) {
			s := start(t)
			s.kill("hooks", Object{"kind": "deliver"}, 30, "Post https://lumen.example/h: timeout")
			s.kill("hooks", Object{"kind": "deliver"}, 3, "Post https://acme.example/h: timeout")
			if scripts == "without scripts" {
				s.DisableScripts()
			}
			s.Open("/dead")
			s.Type("error", "acme")
			s.Press("Redrive ten")
			s.See("Redrive 3 tasks in hooks?")
		})
	}
}
