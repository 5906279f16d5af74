package console

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// firstQueue is the queue in the commands for a fresh server.
const firstQueue = "thumbnails"

// trialQueueTasks is the most tasks that a queue can have seen and still be taken for somebody's first try.
const trialQueueTasks = 10

// start is the data of the page of a fresh server.
type start struct {
	// Queue is the one that the user has made, if any.
	Queue string
	Steps []step
	// Done is the number of steps before the first that is left.
	Done                      int
	Languages                 []link
	Address, Data, Durability string
	// Key and Certificate say what the commands need to be let in.
	Key, Certificate bool
	// Local says that only this machine can connect.
	Local bool
}

type step struct {
	Title, Text string
	// Page ends the last sentence of Text, if it is set.
	Page link
	// Waits and Happened are what is said before and after it.
	Waits, Happened string
	// Program is a file that the commands need, if any.
	Program  string
	Commands []string
	Done     bool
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
	s := &start{Address: o.Address, Local: o.Local}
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
	s.Key = r.Who.Credential != "" && r.Who.Credential != access.Certificate
	s.Certificate = o.Certified || r.Who.Credential == access.Certificate
	add, program, with := cli+" add "+firstQueue+" cat.jpg", "", r.Query.Get("with")
	switch with {
	case "go":
		add, program = "go mod init first && go mod tidy && go run .", s.goProgram(r.Namespace)
	case "curl":
		add = s.curlCommand(r.Namespace)
	default:
		with = ""
	}
	for _, l := range []fact{{"Shell", ""}, {"Go", "go"}, {"curl", "curl"}} {
		s.Languages = append(s.Languages, link{Name: l.Name, URL: r.Here("with", l.Value), Current: with == l.Value})
	}
	queue := queueToTry(rows)
	work := cli + " work " + queue + " --exit-when-empty -- sh -c "
	s.Steps = []step{{
		Title: "Add a task", Text: "The first task creates the queue. When the command returns, the task is stored.",
		Waits: "Waiting for the first task", Happened: "Task received", Done: added, Link: r.URL("tasks", "queue", s.Queue),
		Program: program, Commands: []string{add},
	}, {
		Title: "Run a worker", Text: "Any program can be a worker. It reads the task from standard input. Exit code 0 completes the task, and any other code retries it.",
		Waits: "Waiting for a worker", Happened: "Task completed", Done: completed, Link: r.URL("queue", "queue", s.Queue),
		Commands: []string{work + "'echo made $(cat)'"},
	}, {
		Title: "Let one fail", Text: "Exit code 65 means that a retry would not help. The task is kept with its error, and appears under", Page: link{Name: "Dead tasks", URL: r.URL("dead")},
		Waits: "Waiting for a task to fail", Happened: "A task is dead", Done: dead, Link: r.URL("dead", "queue", s.Queue),
		Commands: []string{cli + " add " + queue + " broken.txt", work + "'exit 65'"},
	}}
	for s.Done < len(s.Steps) && s.Steps[s.Done].Done {
		s.Done++
	}
	return page("start", "First steps", s), nil
}

// queueToTry returns the queue for the later steps, as a word of a shell. It is the one that has got the first task, unless
// that looks like real work, which these steps would throw away.
func queueToTry(rows []queueRow) string {
	if len(rows) != 1 || rows[0].Counts == nil || strings.HasPrefix(rows[0].Name, "-") {
		return firstQueue
	}
	q := rows[0]
	tasks := waiting(q.Counts) + q.Counts.GetLeased() + q.Counts.GetDead()
	for _, m := range q.hour {
		tasks += m.GetCompleted()
	}
	if tasks > trialQueueTasks || tasks == 0 && q.Explanation.GetAddRate()+q.Explanation.GetCompleteRate() == 0 {
		return firstQueue
	}
	return text.ShellWord(q.Name)
}

// curlCommand returns a command that adds the first task.
func (s *start) curlCommand(namespace string) string {
	command, base := "curl", s.Address
	if !strings.Contains(base, "://") {
		base = "http://" + base
	}
	if s.Key {
		command += ` -H "Authorization: Bearer $SWITCHYARD_API_KEY"`
	}
	if s.Certificate {
		command += ` --cert "$SWITCHYARD_CLIENT_CERT" --key "$SWITCHYARD_CLIENT_KEY"`
	}
	return command + " " + base + "/v1/namespaces/" + namespace + "/queues/" + firstQueue + `/tasks:add --json '{"tasks":[{"kind":"resize","payload":"Y2F0LmpwZw=="}]}'`
}

// goProgram returns a whole program that adds the first task.
func (s *start) goProgram(namespace string) string {
	const check = "\tif err != nil {\n\t\tlog.Fatal(err)\n\t}\n"
	target, encrypted := strings.CutPrefix(s.Address, "https://")
	imports, before, arguments := []string{"context", "log"}, "", strconv.Quote(target)
	if namespace != defaultNamespace {
		arguments += ", switchyard.WithNamespace(" + strconv.Quote(namespace) + ")"
	}
	if s.Key {
		imports = append(imports, "os")
		arguments += `, switchyard.WithAPIKey(os.Getenv("SWITCHYARD_API_KEY"))`
	}
	if s.Certificate {
		imports = append(imports, "crypto/tls", "os")
		before = `	cert, err := tls.LoadX509KeyPair(os.Getenv("SWITCHYARD_CLIENT_CERT"), os.Getenv("SWITCHYARD_CLIENT_KEY"))` + "\n" + check
		arguments += ", switchyard.WithTLS(&tls.Config{Certificates: []tls.Certificate{cert}})"
	} else if encrypted {
		arguments += ", switchyard.WithTLS(nil)"
	}
	slices.Sort(imports)
	return fmt.Sprintf(`// main.go
package main

import (
	"%s"

	"github.com/switchyard-dev/switchyard"
)

func main() {
%s	client, err := switchyard.Dial(%s)
%s	defer client.Close()
	task := switchyard.Task{Kind: "resize", Payload: []byte("cat.jpg")}
	_, err = client.Add(context.Background(), %q, task)
%[4]s}`, strings.Join(slices.Compact(imports), "\"\n\t\""), before, arguments, check, firstQueue)
}

// Encrypted reports whether clients connect with TLS.
func (s *start) Encrypted() bool { return strings.HasPrefix(s.Address, "https://") }
