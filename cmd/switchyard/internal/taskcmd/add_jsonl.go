package taskcmd

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/input"
)

// A line of "add --jsonl" and "task list --jsonl" is a JSON object. Its fields are the flags that add has for a task, and
// contentFields. So a line has every option that add has, with the same forms and checks.
var contentFields = []string{"payload", "payload_base64", "headers", "expires_at"}

// streamFlags are the flags of addFlags.command that are not about a task.
var streamFlags = []string{"files", "null", "progress", "batch", "in-flight"}

// rivals are flags that exclude each other. A line that chooses one side overrides the defaults of the others.
var rivals = [][][]string{
	{{"delay"}, {"run-at"}},
	{{"unique-mode"}, {"unique-for"}, {"debounce", "debounce-max"}},
	{{"no-backoff"}, {"backoff", "max-backoff", "backoff-multiplier", "jitter"}},
}

// lineReader turns lines into tasks. It is not safe for concurrent use.
type lineReader struct {
	// The flags on the command line apply to each line that does not set them itself.
	defaults *addFlags
	given    func(flag string) bool

	flags    addFlags
	command  *cobra.Command // sets flags
	fields   []string
	encrypts bool

	clockAhead func() time.Duration
}

func newLineReader(a *cli.App, defaults *addFlags, given func(string) bool) *lineReader {
	r := &lineReader{defaults: defaults, given: given, fields: slices.Clone(contentFields), encrypts: a.Encrypts(), clockAhead: a.ClockAhead}
	r.command = r.flags.command(a)
	cli.ReadAsTyped(r.command)
	r.command.Flags().VisitAll(func(f *pflag.Flag) {
		if !slices.Contains(streamFlags, f.Name) {
			r.fields = append(r.fields, strings.ReplaceAll(f.Name, "-", "_"))
		}
	})
	return r
}

func (r *lineReader) task(line []byte, now time.Time) (t switchyard.Task, err error) {
	fields, err := r.fieldsOf(line)
	if err != nil {
		return t, err
	}
	r.flags = *r.defaults
	r.flags.jsonl = false // Nothing can complete a line, so all checks apply.
	r.command.Flags().VisitAll(func(f *pflag.Flag) { f.Changed = r.given(f.Name) })
	for _, name := range r.fields[len(contentFields):] {
		if value := fields[name]; value != nil {
			if err := setFlag(r.command.Flags().Lookup(strings.ReplaceAll(name, "_", "-")), value); err != nil {
				return t, fmt.Errorf("%s %w", name, err)
			}
		}
	}
	if err := r.dropDefaults(fields); err != nil {
		return t, err
	}
	if t, err = r.flags.task(r.command); err != nil {
		return t, err
	}
	if r.defaults.newIDs {
		if t.ID = ""; fields["after"] != nil || fields["member_of"] != nil {
			return t, errors.New("with --new-ids, a line cannot have after or member_of, which could name a replaced ID")
		}
	}
	if fields["expires_at"] != nil {
		now = now.Add(r.clockAhead())
	}
	err = setContent(&t, fields, now)
	if _, encoded := envelope.Parse(t.Payload); encoded && r.encrypts {
		return t, errors.New("the payload is encoded already; to copy such tasks, list and add them without --value-keys")
	}
	return t, err
}

// dropDefaults unsets the flags of the command line that contradict a line, or that need something which it lacks.
func (r *lineReader) dropDefaults(fields map[string]json.RawMessage) (err error) {
	flags := r.command.Flags()
	inLine := func(flag string) bool { return fields[strings.ReplaceAll(flag, "-", "_")] != nil }
	chosen := func(flag string) bool { return inLine(flag) && flags.Lookup(flag).Value.String() != "false" }
	drop := func(names ...string) {
		for _, name := range names {
			if f := flags.Lookup(name); f.Changed && !inLine(name) {
				f.Changed, err = false, cmp.Or(err, f.Value.Set(f.DefValue))
			}
		}
	}
	for _, sides := range rivals {
		for i, side := range sides {
			if slices.ContainsFunc(side, chosen) {
				drop(slices.Concat(slices.Concat(sides[:i], sides[i+1:])...)...)
			}
		}
	}
	if !flags.Changed("unique") {
		drop("unique-mode", "unique-for", "debounce")
	}
	if !flags.Changed("debounce") {
		drop("debounce-max")
	}
	return err
}

// fieldsOf returns the fields of a line that are not null, by the names in r.fields.
func (r *lineReader) fieldsOf(line []byte) (map[string]json.RawMessage, error) {
	if wrong, ok := errors.AsType[*input.SyntaxError](input.CheckJSON(line)); ok {
		return nil, fmt.Errorf("invalid JSON at column %d: %s; each line must be one whole object", wrong.Column, wrong.Cause)
	}
	d := json.NewDecoder(bytes.NewReader(line))
	if first, _ := d.Token(); first == json.Delim('[') {
		return nil, fmt.Errorf("a line must be one JSON object: %w", errJSONArray)
	} else if first != json.Delim('{') {
		return nil, errors.New(`a line must be one JSON object, such as {"payload": "hello"}`)
	}
	fields := map[string]json.RawMessage{}
	for d.More() {
		var value json.RawMessage
		key, err := d.Token()
		if err = cmp.Or(err, d.Decode(&value)); err != nil {
			return nil, err
		}
		name, err := input.Choice(key.(string), r.fields...) // keys are always strings
		switch {
		case err != nil:
			return nil, fmt.Errorf("unknown field %.60q; a line has a payload and the flags of add, and the task's own data belongs in payload", key)
		case fields[name] != nil:
			return nil, fmt.Errorf("%s is in the line twice", name)
		case string(value) != "null":
			fields[name] = value
		}
	}
	return fields, nil
}

// textOf returns the content of a JSON string, and any other value as it is written.
func textOf(value json.RawMessage) string {
	var s string
	if json.Unmarshal(value, &s) != nil {
		return string(value)
	}
	return s
}

func setFlag(f *pflag.Flag, value json.RawMessage) error {
	f.Changed = true
	list, isList := f.Value.(pflag.SliceValue)
	var items []string
	switch {
	case f.Name == costFlag && value[0] != '"' && value[0] != '[':
		items, err := costItems(value)
		return cmp.Or(err, list.Replace(items))
	case isList && value[0] == '"':
		return list.Replace([]string{textOf(value)})
	case isList && json.Unmarshal(value, &items) == nil:
		return list.Replace(items)
	case isList:
		return errors.New("must be a list of strings")
	case value[0] == '[' || value[0] == '{':
		return errors.New("must be a string, a number, true or false")
	}
	return f.Value.Set(textOf(value))
}

func setContent(t *switchyard.Task, fields map[string]json.RawMessage, now time.Time) (err error) {
	t.Payload = []byte(textOf(fields["payload"]))
	if encoded := fields["payload_base64"]; encoded != nil {
		if fields["payload"] != nil {
			return errors.New("use payload or payload_base64, not both")
		}
		if t.Payload, err = base64.StdEncoding.DecodeString(textOf(encoded)); err != nil {
			return fmt.Errorf("payload_base64: %w", err)
		}
	}
	t.JSON = isJSON(t.Payload)
	if headers := fields["headers"]; headers != nil && json.Unmarshal(headers, &t.Headers) != nil {
		return errors.New(`headers must be an object of strings, such as {"tenant": "acme"}`)
	}
	if expires := fields["expires_at"]; expires != nil {
		at, err := cli.ParseTime(textOf(expires))
		switch t.TTL = at.Sub(now); {
		case err != nil:
			return fmt.Errorf("expires_at %w", err)
		case fields["ttl"] != nil:
			return errors.New("use ttl or expires_at, not both")
		case t.TTL <= 0:
			return fmt.Errorf("expires_at %s has passed", textOf(expires))
		}
	}
	return nil
}
