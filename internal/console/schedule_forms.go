package console

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

// scheduleInputs returns the fields for a spec, which may be nil.
func scheduleInputs(spec *v1.ScheduleSpec) []input {
	return slices.Concat([]input{
		{Name: "when", Label: "When", Value: cmp.Or(spec.GetCron(), durationField(spec.GetEvery())), Hint: "Cron, such as 30 2 * * *, or an interval, such as 15m", Required: true},
		{Name: "zone", Label: "Time zone", Value: spec.GetTimeZone(), Hint: "For cron, such as Europe/Berlin. Empty: UTC"},
		{Name: "kind", Label: "Kind of the task", Value: spec.GetTask().GetKind(), Required: true},
		{Name: "jitter", Label: "Spread over", Value: durationField(spec.GetJitter()), Hint: "Delays each fire at random, such as 10m"},
	}, payloadInputs(spec.GetTask().GetPayload()), []input{
		{Name: "overlap", Label: "If the last task has not ended", Value: max(spec.GetOverlap(), v1.ScheduleSpec_OVERLAP_ALLOW).String(), Options: []fact{
			{"OVERLAP_ALLOW", "Add the new one anyway"}, {"OVERLAP_SKIP", "Add none"}, {"OVERLAP_REPLACE", "Cancel the last one"},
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

// applyToSchedule puts into spec the fields that the user has changed. The others stay as they are, even if a field cannot
// hold them exactly, and so does all that the form does not have.
func (r *request) applyToSchedule(spec *v1.ScheduleSpec) error {
	changed := map[string]bool{}
	for _, in := range scheduleInputs(spec) {
		shown := in.Value
		if in.Lines == 0 {
			shown = show.Plain(shown)
		}
		changed[in.Name] = r.Form.Has(in.Name) && strings.ReplaceAll(r.Form.Get(in.Name), "\r\n", "\n") != shown
	}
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
	if changed["payload"] || changed["format"] {
		spec.Task.Payload = typed.Payload
		// Bytes in Base64 may have any format, such as protobuf.
		if changed["format"] || typed.PayloadFormat != nil {
			spec.Task.PayloadFormat = typed.PayloadFormat
		}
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
		question: question{Title: "New schedule", Text: "Each time that it fires, it adds one task to its queue.", Button: "Create the schedule", Back: r.URL("schedules")},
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
	return &entry{
		question: question{
			Title: "Edit " + name, Button: "Save the schedule", Facts: []fact{{"Queue", queue}}, Back: r.URL("schedules"),
			Text: "What this form does not show stays as it is. A program that puts this schedule when it starts will undo the change.",
		},
		Inputs:  scheduleInputs(spec),
		Instead: &link{Name: "Delete", URL: r.URL("schedule/delete", "queue", queue, "name", name)},
	}, err
}

func editSchedule(r *request, _ *entry) (*view, error) {
	spec, err := r.editedSpec()
	if err == nil {
		err = r.applyToSchedule(spec)
	}
	if err == nil {
		_, err = r.schedules.PutSchedule(r.ctx, &v1.PutScheduleRequest{Namespace: r.Namespace, Queue: r.Query.Get("queue"), Name: r.Query.Get("name"), Spec: spec})
	}
	return r.afterSchedule("Saved", err)
}
