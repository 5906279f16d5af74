package partition_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// TestPartition_scripts runs the stories of testdata. Each begins with a queue, whose leases last 10 s, and whose tasks
// have two attempts with a pause of 1 s between them:
//
//	queue [child] [grandchild] [near] [window=TASKS] [attempts=N] [ordered]
//
// It has one partition. With child it has two, with grandchild three, and each step names its partition, as in
// "parent: add a". They are in different processes unless they are near. The other command is steps, one step a line:
//
//	add TASK... [priority=N] [key=KEY] [weight=W] [in=TIME]
//	add TASK... unique=VALUE [mode=MODE] [until=started] [window=TIME] [quiet=TIME] [at-most=TIME] [ttl=TIME]
//	add TASK... of=KEY                                      with a key; key= above is the fairness key
//	WORKER polls [max=N] [wait=TIME] [per-key=N]            a worker has one poll at a time
//	WORKER leaves                                           its poll is cancelled
//	WORKER completes TASK, WORKER releases TASK, WORKER extends TASK
//	WORKER fails TASK [for-good]
//	WORKER releases TASK for=TIME                           a snooze
//	reschedule TASK [in=TIME]
//	configure max-length=N
//	cancel TASK
//	schedule NAME [every=TIME]                              puts a schedule, or deletes it
//	move TASK                                               to another queue
//	alarm                                                   shows the stored alarm and streams
//	redrive                                                 all dead tasks
//	start ACTION [to=PRIORITY] [in=TIME] [key=KEY] [dry-run]  an operation on all tasks, or on those of a fairness key
//	step [max=N]                                            its next page; read and apply are the two halves of a step
//	configure [limit=RATE] [key-limit=RATE] [paused] [per-key=N] [only=KEY] [skip-dead]
//	pass TIME
//	hold writes, hold messages                              from now on they end as the script says:
//	write N succeeds, write N fails, write N arrives but its answer is lost
//	message N arrives, message N is lost
//	another node takes over
//	load                                                    from the store, after the partition has left memory
//
// The output has each step and what follows from it: the rows that are put (+) and deleted (-) in each space of the
// store, the messages between partitions, and the answers. At the end it has the number of tasks by state.
//
// go test -run Partition_scripts -rewrite writes what happens into the files. Read the difference: it must be right.
func TestPartition_scripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		var s *script
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "queue":
				s = newScript(t, d)
			case "steps":
				for line := range strings.SplitSeq(d.Input, "\n") {
					fmt.Fprintln(&s.out, line)
					s.step(t, line)
				}
				s.counts()
			default:
				d.Fatalf(t, "there is no command %q", d.Cmd)
			}
			out := s.out.String()
			s.out.Reset()
			return out
		})
	})
}

type script struct {
	*partitiontest.Queue
	t       *testing.T
	out     strings.Builder
	passing bool // so each line says when

	ids    map[string]routing.TaskID
	names  map[string]string             // of tasks, by id and by partition and sequence number
	leases map[string]partitiontest.Task // by worker and task
	leave  map[string]func()             // cancels a worker's poll
	ticket uint64                        // see slots

	operations operations

	ended map[*partitiontest.Runner]bool
	hold  map[partitiontest.Kind]bool
	held  map[string]*partitiontest.Work // by what the script calls them
	begun map[partitiontest.Kind]int
}

func newScript(t *testing.T, d *datadriven.TestData) *script {
	s := &script{
		t: t, ids: map[string]routing.TaskID{}, names: map[string]string{}, leases: map[string]partitiontest.Task{}, leave: map[string]func(){},
		ended: map[*partitiontest.Runner]bool{}, hold: map[partitiontest.Kind]bool{}, held: map[string]*partitiontest.Work{}, begun: map[partitiontest.Kind]int{},
	}
	o := partitiontest.Options{
		Partitions: []int32{0}, Begin: s.begin,
		Settings: partition.Settings{LeaseTime: 10 * time.Second, MaxAttempts: 2, Retry: rows.RetryPolicy{Initial: time.Second, Max: time.Minute, Multiplier: 2}},
	}
	for number, name := range partitionNames {
		if d.HasArg(name) {
			o.Partitions = append(o.Partitions, number)
		}
	}
	slices.Sort(o.Partitions)
	near := d.HasArg("near")
	o.SameProcess = func() bool { return near }
	d.MaybeScanArgs(t, "window", &o.Limits.WindowTasks)
	attempts := 2
	d.MaybeScanArgs(t, "attempts", &attempts)
	o.Settings.MaxAttempts = int32(attempts)
	o.Settings.Ordered = d.HasArg("ordered")
	s.Queue = partitiontest.New(o)
	s.Rest()
	return s
}

// say adds a line about something that follows from a step.
func (s *script) say(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if s.passing {
		text = fmt.Sprintf("at %v: %s", s.Clock.Now.Round(time.Millisecond), text)
	}
	fmt.Fprintf(&s.out, "    %s\n", text)
}

// partitionNames are what scripts call the partitions by their numbers, if there are several.
var partitionNames = map[int32]string{0: "parent", 1: "child", 21: "grandchild"}

// by begins a line about a partition.
func (s *script) by(r *partitiontest.Runner) string {
	if len(s.All()) == 1 {
		return ""
	}
	return partitionNames[r.ID.Number] + ": "
}

func (s *script) counts() {
	for _, r := range s.All() {
		switch {
		case r.Ended:
			fmt.Fprintf(&s.out, "%snot in memory\n", s.by(r))
			continue
		case r.Failed:
			fmt.Fprintf(&s.out, "%sfailed\n", s.by(r))
			continue
		}
		c := r.Observe().Counts
		fmt.Fprintf(&s.out, "%sready %d, delayed %d, leased %d, dead %d", s.by(r), c.Ready, c.Delayed, c.Leased, c.Dead)
		if c.Held > 0 {
			fmt.Fprintf(&s.out, ", held %d", c.Held)
		}
		if s.Limits.WindowTasks > 0 {
			inMemory, _, _ := r.InMemory()
			fmt.Fprintf(&s.out, "; ready and in memory %d", inMemory)
		}
		s.out.WriteByte('\n')
	}
}

// arguments are the words of a step, and those of the form NAME=VALUE.
type arguments struct {
	t     *testing.T
	words []string
	value map[string]string
}

func parse(t *testing.T, words []string) arguments {
	a := arguments{t: t, value: map[string]string{}}
	for _, w := range words {
		if name, value, ok := strings.Cut(w, "="); ok {
			a.value[name] = value
		} else {
			a.words = append(a.words, w)
		}
	}
	return a
}

func (a arguments) number(name string, otherwise float64) float64 {
	if v, ok := a.value[name]; ok {
		n, err := strconv.ParseFloat(v, 64)
		if err != nil {
			a.t.Fatalf("%s=%s: %v", name, v, err)
		}
		return n
	}
	return otherwise
}

func (a arguments) duration(text string) time.Duration {
	if text == "" {
		return 0
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		a.t.Fatal(err)
	}
	return d
}

func (s *script) step(t *testing.T, line string) {
	r := s.At(0)
	if name, rest, ok := strings.Cut(line, ": "); ok {
		line = rest
		for number, n := range partitionNames {
			if n == name {
				r = s.At(number)
			}
		}
	}
	a := parse(t, strings.Fields(line))
	if len(a.words) < 2 {
		a.words = append(a.words, "")
	}
	switch first, second := a.words[0], a.words[1]; {
	case first == "add":
		s.add(r, a)
	case second == "polls":
		s.poll(r, first, a)
	case second == "leaves":
		s.leave[first]()
	case second == "completes", second == "fails", second == "releases", second == "extends":
		s.settle(first, second, a)
	case first == "schedule":
		s.schedule(r, second, a.duration(a.value["every"]))
	case first == "reschedule":
		s.reschedule(r, second, a.duration(a.value["in"]))
	case first == "cancel":
		s.cancel(r, second)
	case first == "move":
		s.move(r, second)
	case first == "start":
		s.startOperation(r, second, a)
	case first == "step", first == "read", first == "apply":
		s.stepOperation(r, first, a)
	case first == "alarm":
		s.pending(r)
	case first == "redrive":
		s.redrive(r)
	case first == "configure":
		s.configure(a)
	case first == "pass":
		s.passing = true
		s.Pass(a.duration(second))
		s.passing = false
	case first == "hold":
		s.hold[map[string]partitiontest.Kind{"writes": partitiontest.Write, "messages": partitiontest.Message}[second]] = true
	case first == "write", first == "message":
		s.end(first+" "+second, strings.Join(a.words[2:], " "))
	case line == "another node takes over":
		m, err := s.Store.Take(r.ID, 0)
		if err != nil {
			t.Fatal(err)
		}
		s.say("%sthe range id is %d, here it is %d", s.by(r), m.RangeID, m.RangeID-1)
	case first == "depend":
		s.depend(r, second, a)
	case first == "follow-up":
		s.followUp(r, a)
	case line == "damage waits":
		s.damageWaits(r)
	case first == "slots":
		s.slots(r, a)
	case first == "load":
		r.Load()
	default:
		t.Fatalf("there is no step %q", line)
	}
	s.Rest()
	for _, r := range s.All() {
		if r.Ended && !s.ended[r] {
			s.say("%sthe partition leaves memory", s.by(r))
		}
		s.ended[r] = r.Ended
	}
}

func (s *script) add(r *partitiontest.Runner, a arguments) {
	var tasks []rows.Body
	for _, name := range a.words[1:] {
		if name == "" {
			continue
		}
		id, ok := s.ids[name]
		if !ok {
			id = s.NewID()
			s.ids[name], s.names[id.String()] = id, name
		}
		b := rows.Body{ID: id, Priority: uint8(a.number("priority", 0)), FairKey: a.value["key"], Weight: float32(a.number("weight", 0))}
		if in := a.duration(a.value["in"]); in > 0 {
			b.RunAt = r.Wall() + int64(in)
		}
		if key := a.value["of"]; key != "" {
			b.Constraints = &rows.Constraints{Key: key}
		}
		a.setUnique(&b, name, r.Wall())
		tasks = append(tasks, b)
	}
	r.AddBy(a.rule(), func(call *partition.Add) {
		if call.Err != nil {
			s.say("%sthe add fails: %v", s.by(r), call.Err)
			return
		}
		var added, known []string
		for i := range call.Items {
			if it := &call.Items[i]; it.Added() {
				added = append(added, s.names[it.ID.String()])
			} else if it.Result == partition.Full {
				s.say("there is no room for %s", s.names[it.ID.String()])
			} else if it.Result == partition.Merged {
				s.say("%s is merged into %s", s.names[it.ID.String()], s.names[it.Into.ID.String()])
			} else {
				known = append(known, s.names[it.ID.String()])
			}
		}
		if len(added) > 0 {
			s.say("%sadded: %s", s.by(r), strings.Join(added, " "))
		}
		if len(known) > 0 {
			s.say("%swas there before: %s", s.by(r), strings.Join(known, " "))
		}
	}, tasks...)
}

func (s *script) poll(r *partitiontest.Runner, worker string, a arguments) {
	p := &partition.Poll{Max: int(a.number("max", 1)), Identity: worker, MaxPerKey: int32(a.number("per-key", 0))}
	wait := a.duration(a.value["wait"])
	p.NoWait, p.Until = wait == 0, r.Now()+int64(wait)
	s.leave[worker] = func() { r.Do(partition.CancelPoll{Poll: p}) }
	r.CallPoll(p, func(tasks []partitiontest.Task) {
		var got []string
		for _, t := range tasks {
			name := s.names[t.ID.String()]
			s.leases[worker+" "+name] = t
			got = append(got, name)
			if p := string(t.Body.Payload); p != "" && p != name {
				got[len(got)-1] += " with the payload of " + p
			}
			if t.Attempt > 1 {
				got[len(got)-1] += fmt.Sprintf(" (attempt %d, last error %q)", t.Attempt, t.LastError)
			}
		}
		switch {
		case p.Err != nil:
			s.say("%s's poll fails: %v", worker, p.Err)
		case len(got) == 0:
			s.say("%s gets nothing", worker)
		default:
			s.say("%s gets %s", worker, strings.Join(got, ", "))
		}
	})
}

func (s *script) settle(worker, how string, a arguments) {
	name := a.words[2]
	l, ok := s.leases[worker+" "+name]
	if !ok {
		s.t.Fatalf("%s never had %s", worker, name)
	}
	e := partitiontest.Settle(l)
	switch how {
	case "fails":
		e.Kind = partition.SettleFail
		e.Items[0].ErrorText = "out of luck"
		e.Items[0].NotRetryable = slices.Contains(a.words, "for-good")
	case "releases":
		e.Kind = partition.SettleRelease
		e.Items[0].RetryDelay = a.duration(a.value["for"])
	case "extends":
		e.Kind = partition.SettleExtend
	}
	r := s.At(l.Partition)
	r.Call(e, func() {
		switch it := &e.Items[0]; {
		case e.Err != nil:
			s.say("%s%s cannot be settled: %v", s.by(r), name, e.Err)
		case it.Lost:
			s.say("%s%s has no valid lease of %s", s.by(r), worker, name)
		case it.Dead:
			s.say("%s%s is dead", s.by(r), name)
		case how == "fails":
			s.say("%s%s is tried again in %v", s.by(r), name, time.Duration(it.At-r.Wall()))
		case how == "extends":
			s.say("%sthe lease of %s ends in %v", s.by(r), name, time.Duration(it.At-r.Now()))
		default:
			s.say("%s%s is %s", s.by(r), name, map[string]string{"completes": "completed", "releases": "released"}[how])
		}
	})
}

func (s *script) cancel(r *partitiontest.Runner, name string) {
	remove := &partition.Remove{}
	r.Find(func(v rows.View, look uint64) partition.AnyRequest {
		f, ok, err := rows.FindTask(v, r.UID, s.ids[name])
		if err != nil || !ok || f.Gone {
			return nil
		}
		remove.Look, remove.Tasks = look, []rows.StoredTask{f.StoredTask}
		return remove
	}, func() { s.say("%s%d cancelled", s.by(r), remove.Removed) })
}

func (s *script) redrive(r *partitiontest.Runner) {
	redrive := &partition.Redrive{}
	r.Find(func(v rows.View, look uint64) partition.AnyRequest {
		dead := r.Select(rows.Sources{Dead: true}, 100)
		redrive.Look = look
		for _, d := range dead {
			redrive.Tasks = append(redrive.Tasks, d.StoredTask)
		}
		return redrive
	}, func() { s.say("%s%d redriven", s.by(r), redrive.Redriven) })
}

func (s *script) configure(a arguments) {
	rate := func(name string) *float64 {
		if _, ok := a.value[name]; !ok {
			return nil
		}
		return ptr(a.number(name, 0))
	}
	s.Settings.KeyLimits, s.Settings.SkipDead = a.keyLimits(), slices.Contains(a.words, "skip-dead")
	s.Settings.Bounds.RefuseAt = int64(a.number("max-length", 0))
	s.Settings.Paused = slices.Contains(a.words, "paused")
	s.Settings.Fairness = partition.Fairness{Limit: rate("limit"), KeyLimit: rate("key-limit")}
	for _, r := range s.All() {
		r.Do(partition.Configure{Settings: s.Settings})
	}
}

// begin says what a partition begins, and keeps it if the script wants to end it.
func (s *script) begin(w *partitiontest.Work) {
	text := ""
	switch w.Kind {
	case partitiontest.Write:
		text = s.write(w)
	case partitiontest.Read:
		text = s.read(w)
	case partitiontest.Message:
		text = s.message(w)
	}
	if text == "" {
		s.Clock.After(0, w.End)
		return
	}
	if w.Kind == partitiontest.Read {
		s.say("%s%s", s.by(w.From), text)
		s.Clock.After(0, w.End)
		return
	}
	s.begun[w.Kind]++
	label := fmt.Sprintf("%s %d", []string{partitiontest.Write: "write", partitiontest.Message: "message"}[w.Kind], s.begun[w.Kind])
	if w.Kind == partitiontest.Write {
		s.say("%s%s: %s", s.by(w.From), label, text)
	} else {
		s.say("%s, %s", label, text)
	}
	if s.hold[w.Kind] {
		s.held[label] = w
		return
	}
	s.Clock.After(0, w.End)
}

// end ends a write or a message that was held.
func (s *script) end(label, how string) {
	w := s.held[label]
	if w == nil {
		s.t.Fatalf("%s is not held", label)
	}
	delete(s.held, label)
	switch how {
	case "succeeds", "arrives":
		w.End()
	case "fails", "is lost":
		w.Fail(errors.New(label + " failed"))
	case "arrives but its answer is lost":
		if err := w.Arrive(); err != nil {
			s.t.Fatal(err)
		}
		w.Fail(errors.New("nobody knows what became of " + label))
	default:
		s.t.Fatalf("%s cannot end like this: %s", label, how)
	}
}
