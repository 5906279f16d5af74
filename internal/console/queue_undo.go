package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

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
	case field.Enum() != nil:
		if name := field.Enum().Values().ByNumber(value.Enum()); name != nil {
			return strings.ToLower(strings.TrimPrefix(string(name.Name()), "MODE_"))
		}
	case field.Message() != nil:
		if d, ok := value.Message().Interface().(*durationpb.Duration); ok {
			// A rounded time could be the same before and after the change.
			text := show.Duration(d.AsDuration())
			if shown, _ := parseDuration(text); shown == d.AsDuration() {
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
