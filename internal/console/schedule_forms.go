package console

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// quotedBytes limits what a conflict quotes of a field.
const quotedBytes = 200

// scheduleInputs returns the fields for a spec, which may be nil.
func scheduleInputs(spec *v1.ScheduleSpec) []input {
	format := spec.GetTask().GetPayloadFormat()
	if spec.GetTask() == nil {
		format = v1.PayloadFormat_PAYLOAD_FORMAT_TEXT
	}
	return slices.Concat([]input{
		{Name: "when", Label: "When", Value: cmp.Or(spec.GetCron(), durationField(spec.GetEvery())), Hint: "Cron, such as 30 2 * * *, or an interval, such as 15m", Required: true},
		{Name: "zone", Label: "Time zone", Value: spec.GetTimeZone(), Hint: "For cron, such as Europe/Berlin. Default: UTC"},
		{Name: "kind", Label: "Task kind", Value: spec.GetTask().GetKind(), Required: true},
		{Name: "jitter", Label: "Spread over", Value: durationField(spec.GetJitter()), Hint: "Delays each run by a random time, such as 10m"},
	}, payloadInputs(spec.GetTask().GetPayload(), format), []input{
		{Name: "overlap", Label: "If the previous task is still running", Value: max(spec.GetOverlap(), v1.ScheduleSpec_OVERLAP_ALLOW).String(), Options: []fact{
			{"OVERLAP_ALLOW", "Add the new one anyway"}, {"OVERLAP_SKIP", "Skip the run"}, {"OVERLAP_REPLACE", "Cancel the previous task"},
		}},
	})
}

// durationField writes a duration as one would type it: "1h30m".
func durationField(d *durationpb.Duration) string {
	if d == nil {
		return ""
	}
	return strings.Replace(strings.Replace(d.AsDuration().String(), "m0s", "m", 1), "h0m", "h", 1)
}

// digest stands for the text of a field, so that a form need not carry a payload twice.
func digest(text string) string {
	sum := sha256.Sum256([]byte(strings.ReplaceAll(text, "\r\n", "\n")))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// scheduleEdits says which fields the user has changed since the form was made, and which somebody else has. spec is the present one.
func (r *request) scheduleEdits(spec *v1.ScheduleSpec) (mine, theirs map[string]bool) {
	mine, theirs = map[string]bool{}, map[string]bool{}
	for _, in := range scheduleInputs(spec) {
		now, typed := digest(in.shown()), digest(r.Form.Get(in.Name))
		was := cmp.Or(r.Form.Get("was."+in.Name), now)
		mine[in.Name] = r.Form.Has(in.Name) && typed != was
		// If both have made the same change, nothing can be lost.
		theirs[in.Name] = now != was && now != typed
	}
	// A payload means nothing without its format, so the two are one field.
	for _, changed := range []map[string]bool{mine, theirs} {
		changed["payload"] = changed["payload"] || changed["format"]
		changed["format"] = changed["payload"]
	}
	return mine, theirs
}

// checkScheduleConflicts refuses to overwrite a field that somebody else has changed too. The entry is then brought up to
// date, so that the user can send it again.
func (r *request) checkScheduleConflicts(e *entry, spec *v1.ScheduleSpec) error {
	mine, theirs := r.scheduleEdits(spec)
	_, notInterval := r.typedDuration("when")
	erasesZone := mine["when"] && notInterval == nil && spec.GetTimeZone() != ""
	var now []string
	current := scheduleInputs(spec)
	for _, in := range current {
		// Of a payload and its format, only what differs is named.
		if theirs[in.Name] && digest(in.shown()) != r.Form.Get("was."+in.Name) && (mine[in.Name] || in.Name == "zone" && erasesZone) {
			text := in.Value
			if i := slices.IndexFunc(in.Options, func(o fact) bool { return o.Name == in.Value }); i >= 0 {
				text = in.Options[i].Value
			}
			if len(text) > quotedBytes {
				text = strings.ToValidUTF8(text[:quotedBytes], "") + "…"
			}
			now = append(now, "“"+in.Label+"” now has “"+text+"”")
		}
	}
	if len(now) == 0 {
		return nil
	}
	for i, in := range current {
		if e.Hidden.Set("was."+in.Name, digest(in.shown())); !mine[in.Name] {
			e.Inputs[i].Value = in.shown()
		}
	}
	return conflict(now)
}

// applyToSchedule puts into spec the fields that the user has changed. The others stay as they are, even if a field cannot
// hold them exactly or somebody else has changed them, and so does all that the form does not have.
func (r *request) applyToSchedule(spec *v1.ScheduleSpec) error {
	changed, _ := r.scheduleEdits(spec)
	typed, err := r.typedTask()
	if err != nil {
		return err
	}
	if spec.Task == nil {
		spec.Task = typed
	}
	if changed["kind"] {
		spec.Task.Kind = typed.Kind
	}
	if changed["payload"] {
		spec.Task.Payload, spec.Task.PayloadFormat = typed.Payload, typed.PayloadFormat
	}
	if changed["when"] {
		spec.Cron = ""
		if spec.Every, err = r.typedDuration("when"); err != nil {
			spec.Cron = r.typed("when")
		} else {
			spec.TimeZone = "" // An interval has none. If one is typed with it, the call says so.
		}
	}
	if changed["zone"] {
		spec.TimeZone = r.typed("zone")
	}
	if changed["overlap"] {
		spec.Overlap = v1.ScheduleSpec_Overlap(v1.ScheduleSpec_Overlap_value[r.Form.Get("overlap")])
	}
	if changed["jitter"] {
		spec.Jitter, err = r.typedDuration("jitter")
		return err
	}
	return nil
}

func askNewSchedule(r *request) (*entry, error) {
	return &entry{
		question: question{Title: "New schedule", Text: "Each run adds one task to the queue.", Button: "Create the schedule", Back: r.URL("schedules")},
		Inputs: append([]input{
			{Name: "name", Label: "Name", Required: true},
			{Name: "queue", Label: "Queue", Value: r.Query.Get("queue"), Required: true},
		}, scheduleInputs(nil)...),
	}, r.need("manage")
}

func createSchedule(r *request, _ *entry) (*view, error) {
	spec := &v1.ScheduleSpec{}
	if err := r.applyToSchedule(spec); err != nil {
		return nil, err
	}
	// The call would replace a schedule of this name, with settings that the form does not have.
	queue, name := r.typed("queue"), r.typed("name")
	_, err := r.schedules.GetSchedule(r.ctx, &v1.GetScheduleRequest{Namespace: r.Namespace, Queue: queue, Name: name})
	if err == nil || reason.From(err).Code() != codes.NotFound {
		return nil, cmp.Or(err, invalid("%s already has a schedule with this name", queue))
	}
	if _, err := r.schedules.PutSchedule(r.ctx, &v1.PutScheduleRequest{Namespace: r.Namespace, Queue: queue, Name: name, Spec: spec}); err != nil {
		return nil, err
	}
	return r.done(r.URL("schedules"), "Created %s.", name), nil
}

// editedSpec returns the spec of the schedule that the URL names. Without the right to see its payload and headers, saving
// it would erase them.
func (r *request) editedSpec() (*v1.ScheduleSpec, error) {
	queue := r.Query.Get("queue")
	for _, right := range []string{"manage", "payloads"} {
		if err := r.need(right, queue); err != nil {
			return nil, err
		}
	}
	resp, err := r.schedules.GetSchedule(r.ctx, &v1.GetScheduleRequest{Namespace: r.Namespace, Queue: queue, Name: r.Query.Get("name")})
	return resp.GetSchedule().GetSpec(), err
}

func askEditSchedule(r *request) (*entry, error) {
	spec, err := r.editedSpec()
	queue, name := r.Query.Get("queue"), r.Query.Get("name")
	// The form remembers what it has shown at first, also when it comes back with an error.
	inputs, was := scheduleInputs(spec), url.Values{}
	for _, in := range inputs {
		was.Set("was."+in.Name, cmp.Or(r.Form.Get("was."+in.Name), digest(in.shown())))
	}
	return &entry{
		question: question{
			Title: "Edit " + name, Button: "Save the schedule", Facts: []fact{{"Queue", queue}}, Back: r.backToSchedules(),
			Text: "Settings that are not on this form are kept. A program that defines this schedule at startup will overwrite your change.",
		},
		Inputs: inputs, Hidden: was,
		Instead: &link{Name: "Delete", URL: r.URL("schedule/delete", "queue", queue, "name", name, "view", r.Query.Get("view"))},
	}, err
}

func editSchedule(r *request, e *entry) (*view, error) {
	spec, err := r.editedSpec()
	if err == nil {
		err = r.checkScheduleConflicts(e, spec)
	}
	if err == nil {
		err = r.applyToSchedule(spec)
	}
	if err == nil {
		_, err = r.schedules.PutSchedule(r.ctx, &v1.PutScheduleRequest{Namespace: r.Namespace, Queue: r.Query.Get("queue"), Name: r.Query.Get("name"), Spec: spec})
	}
	return r.afterSchedule("Saved", err)
}
