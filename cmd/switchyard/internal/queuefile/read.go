package queuefile

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/yamltext"
)

// File is what a file declares.
type File struct {
	// Namespace is empty if the file names none.
	Namespace     string
	NamespaceLine int
	Limits        []Limit
	Queues        []*v1.DeclaredQueue

	blocks map[owner]block
}

// sections are the keys at the top of a file.
var sections = map[string]func(*File, entry) error{
	"namespace": (*File).readNamespace,
	limitsKey:   (*File).readLimits,
	"queues":    (*File).readQueues,
}

// ignoredPrefix begins the keys at the top that only hold anchors.
const ignoredPrefix = "x-"

const schedulesKey = "schedules"

// Parse reads a file.
func Parse(text string) (*File, error) {
	root, err := yamltext.Parse(joinSurrogates(text))
	if err != nil {
		return nil, explainSyntax(text, err)
	}
	if root == nil {
		return nil, errors.New(`the file is empty; it needs "queues:", followed by the queues`)
	}
	if err := checkNodes(root, 0, new(int)); err != nil {
		return nil, err
	}
	if root.Kind != yaml.MappingNode {
		return nil, &Error{root.Line, `the file must begin with "queues:", followed by the queues`}
	}
	entries, err := entry{value: root}.mapping()
	if err != nil {
		return nil, err
	}
	f := &File{blocks: map[owner]block{}}
	for _, e := range entries {
		read := sections[e.key]
		switch {
		case read != nil:
			err = read(f, e)
		case !strings.HasPrefix(e.key, ignoredPrefix):
			err = unknown(e, "a section of the file", slices.Collect(maps.Keys(sections)), `queues go under "queues:"`)
		}
		if err != nil {
			return nil, err
		}
	}
	if !slices.ContainsFunc(entries, func(e entry) bool { return e.key == "queues" || e.key == limitsKey }) {
		return nil, &Error{root.Line, `the file has no "queues:"`}
	}
	return f, nil
}

// unquoted finds a value, usually a cron line, that begins with a character which YAML reserves.
var unquoted = regexp.MustCompile(`(?m)^[^#\n]*?: +(\*[^\w\n]|\*$|[@%` + "`" + `])`)

// anchorOrAlias finds &name and *name where a value begins.
var anchorOrAlias = regexp.MustCompile(`[:,\[-] *([&*])([\w-]+)`)

// explainSyntax adds the causes for which the library names no line, or a misleading problem.
func explainSyntax(text string, err error) error {
	line := func(offset int) int { return 1 + strings.Count(text[:offset], "\n") }
	if at := unquoted.FindStringSubmatchIndex(text); at != nil {
		return fmt.Errorf("%w; line %d has a value that begins with %c, so put it in quotes", err, line(at[2]), text[at[2]])
	}
	anchors := map[string]bool{}
	for _, at := range anchorOrAlias.FindAllStringSubmatchIndex(text, -1) {
		name := text[at[4]:at[5]]
		if text[at[2]] == '*' && !anchors[name] {
			return fmt.Errorf("%w; line %d has the alias *%.100s, but no anchor before it has that name", err, line(at[2]), name)
		}
		anchors[name] = true
	}
	return err
}

func (f *File) readNamespace(e entry) (err error) {
	f.NamespaceLine = e.line
	f.Namespace, err = e.text()
	if err == nil && f.Namespace == "" {
		return e.wrong("is empty")
	}
	return err
}

func (f *File) readQueues(section entry) error {
	queues, err := section.mapping()
	for i := 0; i < len(queues) && err == nil; i++ {
		err = f.readQueue(queues[i])
	}
	return err
}

func (f *File) readQueue(queue entry) error {
	entries, err := queue.mapping()
	if err != nil {
		return err
	}
	d := &v1.DeclaredQueue{Name: queue.key, Config: &v1.QueueConfig{}}
	f.Queues = append(f.Queues, d)
	f.blocks[owner{queue: d.Name}], err = readKeys(d.Config, queueKeys, queue, entries, "queue create", schedulesKey)
	i := slices.IndexFunc(entries, func(e entry) bool { return e.key == schedulesKey })
	if err != nil || i < 0 {
		return err
	}
	schedules, err := entries[i].mapping()
	for i := 0; i < len(schedules) && err == nil; i++ {
		err = f.readSchedule(d, schedules[i])
	}
	return err
}

func (f *File) readSchedule(d *v1.DeclaredQueue, schedule entry) error {
	entries, err := schedule.mapping()
	if err != nil {
		return err
	}
	if schedule.key == "" {
		return schedule.errorf("the name of a schedule is empty")
	}
	spec := &v1.ScheduleSpec{Task: &v1.TaskSpec{Kind: defaultKind}}
	d.Schedules = append(d.Schedules, &v1.DeclaredSchedule{Name: schedule.key, Spec: spec})
	f.blocks[owner{d.Name, schedule.key}], err = readKeys(spec, scheduleKeys, schedule, entries, "schedule put")
	return err
}

// readKeys reads the entries of a queue or a schedule, whose keys are the flags of a command. The caller reads others.
func readKeys[M proto.Message](m M, keys []key[M], head entry, entries []entry, command string, others ...string) (block, error) {
	names := append(namesOf(keys), others...)
	given := map[string]entry{}
	for _, e := range entries {
		if e.key == "paused" {
			return block{}, e.errorf("a file neither pauses nor resumes anything; use the commands pause and resume")
		}
		if !slices.Contains(names, e.key) {
			return block{}, unknown(e, fmt.Sprintf("a setting of %.100q", head.key), names, "the names are those of the flags of: switchyard "+command)
		}
		given[e.key] = e
	}
	b := block{line: head.line}
	for _, k := range keys {
		e, ok := given[k.name]
		if !ok {
			continue
		}
		if err := k.read(m, e); err != nil {
			return block{}, err
		}
		b.keys = append(b.keys, placedKey{Place{e.line, k.name}, k.paths})
	}
	return b, nil
}

func namesOf[M proto.Message](keys []key[M]) []string {
	return cli.Map(keys, func(k key[M]) string { return k.name })
}

// maxSuggested is the longest key for which a similar one is sought.
const maxSuggested = 100

func unknown(e entry, what string, names []string, help string) error {
	typed := strings.ReplaceAll(strings.ToLower(strings.TrimLeft(e.key, "-")), "_", "-")
	switch {
	case slices.Contains(names, typed):
		help = fmt.Sprintf("did you mean %q?", typed)
	case len(typed) <= maxSuggested && cli.Nearest(typed, names) != "":
		help = fmt.Sprintf("did you mean %q?", cli.Nearest(typed, names))
	}
	return e.errorf("%.100q is not %s; %s", e.key, what, help)
}
