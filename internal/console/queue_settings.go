package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	parse "github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

// setting is a field of the form for a queue.
type setting struct {
	// Path is that in QueueConfig, and the name of the field.
	Path, Label, Hint string
	// Was is the value when the form was made, and Value what is in the field. Both are empty for the default.
	Was, Value string
	// Default is what an empty field stands for.
	Default string
	// Listed shows a setting on the queue's page while it is set. The template has its own sentences for the others.
	Listed bool
	// current is the value that the queue has now.
	current string
}

// queueSettings are those that the form has. Lists and scaling are left to the command line.
var queueSettings = []setting{
	{Path: "lease_time", Label: "Lease time", Hint: "A worker loses its task after this long without a heartbeat. Such as 30s or 5m."},
	{Path: "max_attempts", Label: "Attempts", Hint: "Use -1 for unlimited. Waiting tasks that have reached this number become dead."},
	{Path: "retry.initial_backoff", Label: "First retry after", Hint: "The delay grows with each retry."},
	{Path: "retry.max_backoff", Label: "Max retry delay"},
	{Path: "rate_limit", Label: "Rate limit", Hint: "Tasks delivered per second. 0 stops the queue.", Default: "none"},
	{Path: "concurrency", Label: "Concurrency limit", Hint: "Tasks that can run at the same time. 0 stops the queue.", Default: "none"},
	{Path: "limit", Label: "Limit", Hint: "The name of a limit that it shares with other queues.", Default: "none"},
	{Path: "breaker", Label: "Breaker", Hint: "With on, only probes run while task after task fails. For a queue without a limit.", Default: "off"},
	{Path: "time_to_live", Label: "Time to live", Hint: "Tasks expire after this time.", Default: "unlimited"},
	{Path: "partitions", Label: "Partitions", Hint: "More partitions handle more tasks per second. Keys that have tasks stay where they are."},
	{Path: "max_length", Label: "Max length", Default: "no limit"},
	{Path: "max_dependents", Label: "Max dependents", Default: "the max length"},
	{Path: "dead_max_age", Label: "Dead task retention", Hint: "Older ones are removed.", Default: "unlimited", Listed: true},
	{Path: "timeout", Label: "Timeout", Hint: "An attempt fails after this long, even with heartbeats.", Default: "none", Listed: true},
	{Path: "keep_result", Label: "Keep results", Hint: "How long a result can be read after the completion.", Listed: true},
	{Path: "keep_completed", Label: "Keep completed", Hint: "How long tasks can be searched after any ending. Such as 24h.", Default: "not kept", Listed: true},
	{Path: keptBytes, Label: "Max size kept", Hint: "Above this size, completed tasks are removed early. Such as 500MiB.", Listed: true},
}

// keptBytes is the path of the one setting that is a size.
const keptBytes = "keep_completed_bytes"

// sizeField writes a number of bytes exactly, as one would type it: "512MiB".
func sizeField(n int64) string {
	unit := ""
	for _, larger := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if n == 0 || n%1024 != 0 {
			break
		}
		n, unit = n/1024, larger
	}
	return strconv.FormatInt(n, 10) + unit
}

// ListedSettings returns the settings that are Listed and set.
func (q *oneQueue) ListedSettings() (listed []setting) {
	for _, s := range queueSettings {
		// The size always has a value, which means little in a queue that keeps no tasks.
		if s.Path == keptBytes && q.GetSettings().GetKeepCompleted() == nil && q.GetQueue().GetConfig().GetKeepCompletedBytes() == 0 {
			continue
		}
		if s.Value = readSetting(q.GetSettings(), s.Path); s.Listed && s.Value != "" {
			listed = append(listed, s)
		}
	}
	return listed
}

// settingsForm is the data of the form that creates or changes a queue.
type settingsForm struct {
	New      bool
	Name     string
	Settings []setting
}

// settingAt returns the message and the field that a path names, if there is one. Only with create does it change the
// configuration.
func settingAt(config *v1.QueueConfig, path string, create bool) (protoreflect.Message, protoreflect.FieldDescriptor) {
	m := config.ProtoReflect()
	if outer, inner, nested := strings.Cut(path, "."); nested {
		field := m.Descriptor().Fields().ByName(protoreflect.Name(outer))
		if field == nil {
			return m, nil
		}
		if path = inner; create {
			m = m.Mutable(field).Message()
		} else {
			m = m.Get(field).Message()
		}
	}
	return m, m.Descriptor().Fields().ByName(protoreflect.Name(path))
}

// readSetting returns a setting as a user would type it, or "" if it is not set.
func readSetting(config *v1.QueueConfig, path string) string {
	m, field := settingAt(config, path, false)
	switch {
	case !m.Has(field):
		return ""
	case path == keptBytes:
		return sizeField(m.Get(field).Int())
	case field.Kind() == protoreflect.BoolKind:
		return map[bool]string{true: "on"}[m.Get(field).Bool()]
	case field.Message() == nil:
		return m.Get(field).String()
	}
	return durationField(m.Get(field).Message().Interface().(*durationpb.Duration))
}

// write puts what the user has typed into a configuration. The server checks the ranges.
func (s setting) write(config *v1.QueueConfig) error {
	if s.Value == "" {
		return nil
	}
	m, field := settingAt(config, s.Path, true)
	var value any
	var err error
	switch kind := field.Kind(); {
	case s.Path == keptBytes:
		value, err = parse.Size[int64](s.Value)
	case kind == protoreflect.MessageKind:
		var d time.Duration
		d, err = parse.Duration(s.Value)
		value = durationpb.New(d).ProtoReflect()
	case kind == protoreflect.StringKind:
		value = s.Value
	case kind == protoreflect.BoolKind:
		value, err = parse.Bool(s.Value)
	case kind == protoreflect.DoubleKind:
		value, err = parse.Number(s.Value)
	case kind == protoreflect.Int32Kind:
		value, err = parse.Int[int32](s.Value)
	default:
		value, err = parse.Int[int64](s.Value)
	}
	if err != nil {
		return invalid("%s %v", s.Label, err)
	}
	m.Set(field, protoreflect.ValueOf(value))
	return nil
}

// settingsView returns the form for a queue, with what was posted if anything was. d is nil for a new queue.
func (r *request) settingsView(d *v1.DescribeQueueResponse) *view {
	form := &settingsForm{New: d == nil, Name: d.GetQueue().GetName()}
	title := "Settings of " + form.Name
	if form.New {
		form.Name, title = strings.TrimSpace(r.Form.Get("name")), "New queue"
	}
	for _, s := range queueSettings {
		s.Was = readSetting(d.GetQueue().GetConfig(), s.Path)
		if s.Default == "" {
			// What is in force is the default only as long as nothing is set.
			if s.Default = "the default"; s.Was == "" && readSetting(d.GetSettings(), s.Path) != "" {
				s.Default = readSetting(d.GetSettings(), s.Path)
			}
		}
		if s.Value, s.current = s.Was, s.Was; r.Form.Has(s.Path) {
			s.Was, s.Value = r.Form.Get("was."+s.Path), strings.TrimSpace(r.Form.Get(s.Path))
		}
		form.Settings = append(form.Settings, s)
	}
	v := page("settings", title, form)
	v.still = true
	return v
}

// changes returns the settings that the user has changed, so that a form does not undo what others have changed meanwhile.
func (f *settingsForm) changes() (config *v1.QueueConfig, paths []string, err error) {
	config = &v1.QueueConfig{}
	for _, s := range f.Settings {
		if s.Value != s.Was {
			if err := s.write(config); err != nil {
				return nil, nil, err
			}
			paths = append(paths, s.Path)
		}
	}
	return config, paths, nil
}

func newQueuePage(r *request) (*view, error) { return r.settingsView(nil), r.need("manage") }

func askNewQueue(r *request) (*view, *question, error) { return r.settingsView(nil), &question{}, nil }

func createQueue(r *request, asked *view) (*view, error) {
	form := asked.Data.(*settingsForm)
	config, _, err := form.changes()
	if err != nil {
		return nil, err
	}
	config.Ordered = r.Form.Has("ordered")
	created, err := r.queues.CreateQueue(r.ctx, &v1.CreateQueueRequest{Namespace: r.Namespace, Queue: form.Name, Config: config})
	if err != nil {
		return nil, err
	}
	return r.done(r.URL("queue", "queue", form.Name), "Created %s.%s", form.Name, warningsOf(created.GetQueue())), nil
}

func settingsPage(r *request) (*view, error) {
	d, err := r.managedQueue()
	if err != nil {
		return nil, err
	}
	return r.settingsView(d), nil
}

func askSettings(r *request) (*view, *question, error) {
	v, err := settingsPage(r)
	return v, &question{}, err
}

// checkConflicts refuses to overwrite a setting that somebody else has changed too. The form is then brought up to date,
// so that the user can send it again.
func (f *settingsForm) checkConflicts() error {
	var now []string
	for _, s := range f.Settings {
		if s.Value != s.Was && s.current != s.Was && s.current != s.Value {
			now = append(now, s.Label+" is now "+cmp.Or(s.current, s.Default))
		}
	}
	if len(now) == 0 {
		return nil
	}
	for i, s := range f.Settings {
		if f.Settings[i].Was = s.current; s.Value == s.Was {
			f.Settings[i].Value = s.current
		}
	}
	return conflict(now)
}

func updateQueue(r *request, asked *view) (*view, error) {
	form := asked.Data.(*settingsForm)
	config, paths, err := form.changes()
	if err == nil {
		err = form.checkConflicts()
	}
	if err != nil {
		return nil, err
	}
	// An empty mask would replace the whole configuration.
	if len(paths) == 0 {
		return r.done(r.queueURL(), "Nothing was changed."), nil
	}
	req := &v1.UpdateQueueRequest{Namespace: r.Namespace, Queue: form.Name, Config: config, UpdateMask: &fieldmaskpb.FieldMask{Paths: paths}}
	updated, err := r.queues.UpdateQueue(r.ctx, req)
	if err != nil {
		return nil, err
	}
	var said []string
	for _, s := range form.Settings {
		if s.Value != s.Was {
			said = append(said, s.Label+": "+cmp.Or(s.Was, s.Default)+" → "+cmp.Or(s.Value, s.Default)+".")
		}
	}
	return r.done(r.queueURL(), "%s%s", strings.Join(said, " "), warningsOf(updated.GetQueue())), nil
}

// settingChange is a setting that has changed, in words. From is empty if the server has not kept the old value.
type settingChange struct{ Label, From, To string }

// changedSettings returns what the last change of a queue has done.
func changedSettings(d *v1.DescribeQueueResponse) (changes []settingChange) {
	last := d.GetLastChange()
	for _, path := range last.GetPaths() {
		s := setting{Label: capital(strings.NewReplacer("_", " ", ".", " ").Replace(path))}
		if i := slices.IndexFunc(queueSettings, func(s setting) bool { return s.Path == path }); i >= 0 {
			s = queueSettings[i]
		}
		unset := cmp.Or(s.Default, "the default")
		c := settingChange{Label: s.Label, To: cmp.Or(saySetting(d.GetQueue().GetConfig(), path), unset)}
		if last.GetPrevious() != nil {
			c.From = cmp.Or(saySetting(last.GetPrevious(), path), unset)
		}
		changes = append(changes, c)
	}
	return changes
}

// saySetting returns any setting for a reader, or "" if it is not set.
func saySetting(config *v1.QueueConfig, path string) string {
	m, field := settingAt(config, path, false)
	if field == nil {
		return "unknown" // A newer node may have more settings.
	}
	value := m.Get(field)
	switch {
	case field.IsList():
		return show.Count(int64(value.List().Len())) + " listed"
	case field.Kind() == protoreflect.BoolKind:
		return map[bool]string{true: "on", false: "off"}[value.Bool()]
	case !m.Has(field):
		return ""
	case path == keptBytes:
		return sizeField(value.Int())
	case field.Enum() != nil:
		if name := field.Enum().Values().ByNumber(value.Enum()); name != nil {
			return strings.ToLower(strings.TrimPrefix(string(name.Name()), "MODE_"))
		}
	case field.Message() != nil:
		if d, ok := value.Message().Interface().(*durationpb.Duration); ok {
			// A rounded time could be the same before and after the change.
			text := show.Duration(d.AsDuration())
			if shown, _ := parse.Duration(text); shown == d.AsDuration() {
				return text
			}
			return d.AsDuration().String()
		}
	}
	return value.String()
}

// changeID tells one change of a queue's settings from the next.
func changeID(c *v1.SettingsChange) string {
	return strconv.FormatInt(c.GetChangedAt().AsTime().UnixNano(), 36)
}

// undoable describes the queue that the URL names, if its last change is still the one that the URL names too.
func (r *request) undoable() (*v1.DescribeQueueResponse, error) {
	d, err := r.managedQueue()
	switch last := d.GetLastChange(); {
	case err != nil:
		return nil, err
	case changeID(last) != r.Query.Get("change"):
		return nil, invalid("the settings have changed again, so nothing was undone; review them first")
	case last.GetPrevious() == nil || len(last.GetPaths()) == 0: // An empty mask would replace the whole configuration.
		return nil, invalid("the server has not kept the settings from before this change")
	}
	return d, nil
}

func askUndo(r *request) (*question, error) {
	d, err := r.undoable()
	if err != nil {
		return nil, err
	}
	q := &question{
		Title: "Undo the last change of " + d.GetQueue().GetName() + "?", Button: "Undo", Back: r.queueURL(),
		Text: "These settings return to their previous values. Tasks that died or were dropped in the meantime are not restored.",
	}
	for _, c := range changedSettings(d) {
		q.Facts = append(q.Facts, fact{c.Label, c.To + " → " + c.From})
	}
	return q, nil
}

func undoSettings(r *request) (*view, error) {
	d, err := r.undoable()
	if err != nil {
		return nil, err
	}
	name, last := d.GetQueue().GetName(), d.GetLastChange()
	req := &v1.UpdateQueueRequest{Namespace: r.Namespace, Queue: name, Config: last.GetPrevious(), UpdateMask: &fieldmaskpb.FieldMask{Paths: last.GetPaths()}}
	if _, err := r.queues.UpdateQueue(r.ctx, req); err != nil {
		return nil, err
	}
	return r.done(r.queueURL(), "Undid the last change of %s.", name), nil
}
