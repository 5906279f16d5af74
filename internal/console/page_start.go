package console

import (
	"cmp"
	"strings"
)

// firstQueue is the queue in the commands for a fresh server.
const firstQueue = "thumbnails"

// start is the data of the page of a fresh server.
type start struct {
	// Queue is the one that the user has made, if any.
	Queue string
	Steps []step
	// Done is the number of steps before the first that is left.
	Done                      int
	Languages                 []link
	Address, Data, Durability string
}

type step struct {
	Title, Text string
	// Waits and Happened are what is said before and after it.
	Waits, Happened string
	Commands        []string
	Done            bool
	// Link leads to what has happened.
	Link string
}

// startPage says the first commands, and ticks them off by what the queues show.
func startPage(r *request) (*view, error) {
	rows, _, err := r.queuesByNeed("", boardQueues)
	if err != nil {
		return nil, err
	}
	o := r.console.opts
	s := &start{Address: o.Address}
	if r.May("operate") {
		s.Data, s.Durability = o.Data, o.Durability
	}
	var added, completed, dead bool
	for _, q := range rows {
		e := q.Explanation
		done := e.GetCompleteRate() > 0
		for _, m := range q.hour {
			done = done || m.GetCompleted() > 0
		}
		if done || e.GetAddRate() > 0 || waiting(q.Counts)+q.Counts.GetLeased()+q.Counts.GetDead() > 0 {
			added, s.Queue = true, cmp.Or(s.Queue, q.Name)
		}
		completed, dead = completed || done, dead || q.Counts.GetDead() > 0
	}

	// These commands get pasted into a shell, so a link must not be able to put anything else into them.
	if strings.Trim(strings.ToLower(r.Namespace), "abcdefghijklmnopqrstuvwxyz0123456789._-") != "" {
		return redirect(r.URL("queues")), nil
	}
	cli := "switchyard" + o.Flags
	if r.Namespace != defaultNamespace {
		cli += " --namespace=" + r.Namespace
	}
	add := cli + " add " + firstQueue + " cat.jpg"
	if r.Query.Get("with") == "curl" {
		base, key := o.Address, ""
		if !strings.Contains(base, "://") {
			base = "http://" + base
		}
		if r.Who.Credential != "" {
			key = ` -H "Authorization: Bearer $SWITCHYARD_API_KEY"`
		}
		add = "curl" + key + " " + base + "/v1/namespaces/" + r.Namespace + "/queues/" + firstQueue + `/tasks:add --json '{"tasks":[{"kind":"resize","payload":"Y2F0LmpwZw=="}]}'`
	}
	s.Languages = []link{
		{Name: "Shell", URL: r.Here("with", ""), Current: r.Query.Get("with") != "curl"},
		{Name: "curl", URL: r.Here("with", "curl"), Current: r.Query.Get("with") == "curl"},
	}
	work := cli + " work " + firstQueue + " --exit-when-empty -- sh -c "
	s.Steps = []step{{
		Title: "Add a task", Text: "The queue is made with its first task. When the command returns, the server has the task.",
		Waits: "Waits for the first task", Happened: "A task has arrived", Done: added, Link: r.URL("tasks", "queue", s.Queue),
		Commands: []string{add},
	}, {
		Title: "Work it off", Text: "Any program can be the worker. It gets the task on its standard input; exit code 0 completes it, anything else is tried again.",
		Waits: "Waits for a worker", Happened: "A task is completed", Done: completed, Link: r.URL("queue", "queue", s.Queue),
		Commands: []string{work + "'echo made $(cat)'"},
	}, {
		Title: "Let one fail", Text: "Exit code 65 says that trying again is of no use. The task is kept with its error, and appears under Dead tasks.",
		Waits: "Waits for a task to fail", Happened: "A task is dead", Done: dead, Link: r.URL("dead", "queue", s.Queue),
		Commands: []string{cli + " add " + firstQueue + " broken.txt", work + "'exit 65'"},
	}}
	for s.Done < len(s.Steps) && s.Steps[s.Done].Done {
		s.Done++
	}
	return page("start", "First steps", s), nil
}
