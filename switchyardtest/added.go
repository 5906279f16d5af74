package switchyardtest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard"
)

// AddedTask is a task as its producer has added it.
type AddedTask struct {
	// Task has the options that the producer has set, without the defaults of the queue. Its ID is that of the AddResult.
	switchyard.Task
	Queue string
	// Merged reports that another task with the same unique value does the work.
	Merged bool
}

// Added returns the tasks that have been added to a queue and are like want, the oldest first. It covers all clients in
// the namespace of Server.Client, and tasks that have ended. Adds that were refused or repeated do not count, nor do the
// tasks of schedules. The queue "" stands for all.
//
// A task is like want if it has the same value in each field that want sets. It may have more headers, and two payloads
// that are JSON need only mean the same.
func (s *Server) Added(queue string, want switchyard.Task) []AddedTask {
	var found []AddedTask
	for _, task := range s.spy.addedIn(s.Client.Namespace()) {
		task.Task = s.decoded(task.Task)
		if len(differences(task, queue, want)) == 0 {
			found = append(found, task)
		}
	}
	return found
}

// decoded returns a task as it was before the value codecs. If those of Server.Client cannot decode it, it stays as it is stored.
func (s *Server) decoded(task switchyard.Task) switchyard.Task {
	stored := switchyard.Value{Data: task.Payload}
	if task.JSON {
		stored.Format = switchyard.FormatJSON
	}
	if payload, err := s.Client.DecodeValue(context.Background(), stored); err == nil {
		task.Payload = payload.Data
		task.JSON = payload.Format == switchyard.FormatJSON
	}
	return task
}

// RequireAdded fails the test unless Added finds exactly one task, which it returns.
func (s *Server) RequireAdded(t testing.TB, queue string, want switchyard.Task) AddedTask {
	t.Helper()
	found := s.Added(queue, want)
	if len(found) > 1 {
		t.Fatalf("%d tasks%s were added, want one:%s", len(found), wanted(queue, want), listed(found, AddedTask.String))
	}
	if len(found) == 1 {
		return found[0]
	}
	// Tasks of the right kind are the likely candidates, in whichever queue.
	others := s.Added("", switchyard.Task{Kind: want.Kind})
	if len(others) == 0 {
		others = s.Added("", switchyard.Task{})
	}
	if len(others) == 0 {
		t.Fatalf("no task%s was added, nor any other", wanted(queue, want))
	}
	t.Fatalf("no task%s was added; these differ:%s", wanted(queue, want), listed(others, func(task AddedTask) string {
		return fmt.Sprintf("task %s: %s", task.ID, strings.Join(differences(task, queue, want), "; "))
	}))
	return AddedTask{}
}

// RequireNotAdded fails the test if Added finds a task.
func (s *Server) RequireNotAdded(t testing.TB, queue string, want switchyard.Task) {
	t.Helper()
	if found := s.Added(queue, want); len(found) > 0 {
		t.Fatalf("want no task%s, but got:%s", wanted(queue, want), listed(found, AddedTask.String))
	}
}

// JSON encodes a value, for the payload of a task that is wanted or run.
func JSON(t testing.TB, value any) []byte {
	t.Helper()
	payload, err := switchyard.JSON.Marshal(value)
	must(t, err, "encode the payload")
	return payload
}

// Payload decodes the JSON payload of a task.
func Payload[T any](t testing.TB, task AddedTask) (value T) {
	t.Helper()
	must(t, switchyard.JSON.Unmarshal(task.Payload, &value), fmt.Sprintf("decode the payload %s as %T", show(task.Payload), value))
	return value
}

// String returns the queue and the fields that are set.
func (a AddedTask) String() string { return "task" + wanted(a.Queue, a.Task) }

// wanted describes a task, after the word "task".
func wanted(queue string, task switchyard.Task) (text string) {
	var fields []string
	for field, value := range reflect.ValueOf(task).Fields() {
		if !value.IsZero() {
			fields = append(fields, field.Name+": "+show(value.Interface()))
		}
	}
	if len(fields) > 0 {
		text = " {" + strings.Join(fields, ", ") + "}"
	}
	if queue != "" {
		text += fmt.Sprintf(" in queue %q", queue)
	}
	return text
}

func differences(task AddedTask, queue string, want switchyard.Task) (all []string) {
	if queue != "" && task.Queue != queue {
		all = append(all, fmt.Sprintf("its queue is %q", task.Queue))
	}
	for field, value := range reflect.ValueOf(want).Fields() {
		if got := reflect.ValueOf(task.Task).FieldByIndex(field.Index).Interface(); !value.IsZero() && !like(got, value.Interface()) {
			all = append(all, fmt.Sprintf("%s is %s", field.Name, show(got)))
		}
	}
	return all
}

func like(got, want any) bool {
	switch want := want.(type) {
	case []byte:
		return bytes.Equal(canonical(got.([]byte)), canonical(want))
	case map[string]string:
		for name, value := range want {
			if has, ok := got.(map[string]string)[name]; !ok || has != value {
				return false
			}
		}
		return true
	case switchyard.Unique:
		return proto.Equal(specOf(got.(switchyard.Unique)), specOf(want))
	case time.Time:
		return want.Equal(got.(time.Time))
	case float64:
		return float32(want) == float32(got.(float64)) // as on the wire
	}
	return reflect.DeepEqual(got, want)
}

// canonical sorts the names in JSON and removes its spaces. It leaves other payloads as they are.
func canonical(payload []byte) []byte {
	var value any
	d := json.NewDecoder(bytes.NewReader(payload))
	d.UseNumber() // Large integers must stay apart.
	if !json.Valid(payload) || d.Decode(&value) != nil {
		return payload
	}
	sorted, _ := json.Marshal(value) // It has just been decoded.
	return sorted
}

func show(value any) string {
	switch v := value.(type) {
	case []byte:
		if len(v) > 500 {
			return fmt.Sprintf("%#q… (%d bytes)", v[:500], len(v))
		}
		return fmt.Sprintf("%#q", v)
	case string:
		return fmt.Sprintf("%q", v)
	case switchyard.Unique:
		return fmt.Sprintf("{%v}", specOf(v))
	}
	return fmt.Sprintf("%+v", value)
}

// listed puts the last items on a line each.
func listed[T any](items []T, line func(T) string) string {
	const most = 20
	var b strings.Builder
	if len(items) > most {
		fmt.Fprintf(&b, "\n\t… %d earlier ones", len(items)-most)
		items = items[len(items)-most:]
	}
	for _, item := range items {
		b.WriteString("\n\t" + line(item))
	}
	return b.String()
}
