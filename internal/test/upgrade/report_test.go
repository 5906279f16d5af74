package upgrade

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
)

// report is what a release has said about a directory, and what is still to be done in it.
type report struct {
	Buckets int    `json:"buckets"`
	Key     string `json:"key,omitempty"`
	// Level is the feature level, from the first release that has one.
	Level uint32 `json:"level,omitempty"`
	// Answers are what the release said. None of the questions changes anything.
	Answers []exchange `json:"answers"`
	// Steps try what no question shows, and make the tasks ready that wait for a time or for an operator.
	Steps []exchange `json:"steps"`
	Tasks []*task    `json:"tasks"`
	// Encoded is set from the first release that has value codecs.
	Encoded *encodedValues `json:"encoded,omitempty"`
	// Owner is the ID of the server that an outbox has fed, from version 2 of its schema.
	Owner string `json:"owner,omitempty"`
}

// exchange is a call or a command, with the least that its answer must have.
type exchange struct {
	Command string          `json:"command,omitempty"`
	Method  string          `json:"method,omitempty"`
	Request json.RawMessage `json:"request,omitempty"`
	Key     string          `json:"key,omitempty"` // instead of the report's
	Answer  any             `json:"answer,omitempty"`
	// Fleeting is for a task that has ended, which a queue remembers for only ten minutes.
	Fleeting bool `json:"fleeting,omitempty"`
	// Until is for a step that reads statistics, which a queue deletes after some weeks.
	Until time.Time `json:"until,omitzero"`
}

// task is a task that has yet to be completed.
type task struct {
	queue
	ID      string         `json:"id"`
	Content map[string]any `json:"content"`          // the least that its delivery must have
	Lease   []byte         `json:"lease,omitempty"`  // the token, if a worker has it
	After   []string       `json:"after,omitempty"`  // tasks that must be completed before it is delivered
	Behind  string         `json:"behind,omitempty"` // the task that must be delivered before it
	Later   bool           `json:"later,omitempty"`  // a step adds it
	// JournalVersion is what a poll must ask for to get it.
	JournalVersion int `json:"journalVersion,omitempty"`
}

// withZeros writes the fields that have no value too, so that a 0 that becomes a 1 is a change and not an addition.
var withZeros = protojson.MarshalOptions{EmitDefaultValues: true}

// dropLaterFields takes out of an answer what the second release did not have. Its answers were written with later
// messages, and so have zeros for those fields.
func dropLaterFields(answer any) {
	switch v := answer.(type) {
	case map[string]any:
		for name, field := range v {
			if (field == "" || field == "0") && slices.Contains([]string{"dependents", "description", "errorGroup", "errorHeadline", "keepCompletedBytes"}, name) {
				delete(v, name)
			}
			dropLaterFields(field)
		}
	case []any:
		for _, item := range v {
			dropLaterFields(item)
		}
	}
}

// dropQueueWarnings takes out the empty lists that later messages have given to the queues of releases up to 0.5, which had no warnings.
func dropQueueWarnings(answer any) {
	switch v := answer.(type) {
	case map[string]any:
		queue, _ := v["queue"].(map[string]any)
		if warnings, ok := queue["warnings"].([]any); ok && len(warnings) == 0 {
			delete(queue, "warnings")
		}
		dropQueueWarnings(v["queues"])
	case []any:
		for _, item := range v {
			dropQueueWarnings(item)
		}
	}
}

// dropKeptBytes takes the size of the history out of a queue's description. From the fifth release on, it grows with time
// alone: earlier attempts are measured a while after their task has ended, and a result counts once its own hour is over.
func dropKeptBytes(answer any) {
	switch v := answer.(type) {
	case map[string]any:
		delete(v, "completedBytes")
		for _, field := range v {
			dropKeptBytes(field)
		}
	case []any:
		for _, item := range v {
			dropKeptBytes(item)
		}
	}
}

// ask returns the answer to an exchange. That of a call which fails is its code.
func (n *node) ask(e exchange, format protojson.MarshalOptions) any {
	n.t.Helper()
	if e.Command != "" {
		return decode(n.t, n.run(e.Command+" -o json"))
	}
	answer, err := n.invoke(cmp.Or(e.Key, n.Key), e.Method, string(e.Request))
	if err != nil {
		return refusal(status.Code(err))
	}
	return decode(n.t, format.Format(answer))
}

func refusal(code fmt.Stringer) any { return map[string]any{"refused": code.String()} }

func encode(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(text)
}

// measured are the fields that depend on the time, or on what a server has seen since it started.
var measured = []string{
	"serverTime", "stats", "pollers", "priorities", "addRate", "rangeId", "loaded", "loadedTasks", "usage",
	"nextFires", "lastUseTime", "lastUseAddress", "lastHour", "lastDay", "leaseRenewedAt",
}

// decode parses JSON, leaves out what is measured, and replaces long texts by their hashes.
func decode(t *testing.T, text string) any {
	t.Helper()
	var v any
	require.NoError(t, json.Unmarshal([]byte(text), &v), text)
	return lasting(v)
}

func lasting(v any) any {
	switch v := v.(type) {
	case map[string]any:
		if v["queue"] != nil {
			delete(v, "scaling") // the state of the scaler, not its settings
		}
		for name, field := range v {
			v[name] = lasting(field)
			if slices.Contains(measured, name) || field == "ERROR_STATUS_FAILING" || field == "ERROR_STATUS_QUIET" {
				delete(v, name)
			}
		}
	case []any:
		for i := range v {
			v[i] = lasting(v[i])
		}
	case string:
		if len(v) > 200 {
			return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(v)))
		}
	}
	return v
}

// changes lists where is differs from was. Further fields are no change.
func changes(path string, was, is any) (list []string) {
	switch was := was.(type) {
	case map[string]any:
		if is, ok := is.(map[string]any); ok && was["refused"] == is["refused"] {
			for _, name := range slices.Sorted(maps.Keys(was)) {
				list = append(list, changes(path+"."+name, was[name], is[name])...)
			}
			return list
		}
	case []any:
		if is, ok := is.([]any); ok && len(is) == len(was) {
			for i := range was {
				list = append(list, changes(fmt.Sprintf("%s[%d]", path, i), was[i], is[i])...)
			}
			return list
		}
	default:
		// The time in which no server ran does not count towards a lease.
		if was == is || strings.HasSuffix(path, ".leaseDeadline") && is != nil && fmt.Sprint(is) > fmt.Sprint(was) {
			return nil
		}
	}
	return []string{fmt.Sprintf("%s was %.200s and is %.200s", path, encode(was), encode(is))}
}

func TestChanges_allowOnlyFurtherFields(t *testing.T) {
	const was = `{"a": [{"b": 1}], "c": {}}`
	for is, want := range map[string]int{
		`{"a": [{"b": 1, "new": 2}], "c": {"new": 3}}`:   0,
		`{"a": [{"b": 2}], "c": {}}`:                     1,
		`{"a": [{}], "c": {}}`:                           1,
		`{"a": [{"b": 1}, {"b": 1}]}`:                    2,
		`{"a": [{"b": 1}], "c": {"refused": "Aborted"}}`: 1,
	} {
		assert.Len(t, changes("", decode(t, was), decode(t, is)), want, is)
	}
}

// correctKeepResult puts right the retention of results. Releases up to 0.5 showed an hour where results stay as long as their tasks.
func correctKeepResult(was, is any) {
	field := func(v any, name string) map[string]any {
		object, _ := v.(map[string]any)
		inner, _ := object[name].(map[string]any)
		return inner
	}
	old, now := field(was, "settings"), field(is, "settings")
	unset := field(field(was, "queue"), "config")["keepResult"] == nil
	if unset && old["keepResult"] == "3600s" && now["keepResult"] == now["keepCompleted"] {
		old["keepResult"] = now["keepCompleted"]
	}
}
