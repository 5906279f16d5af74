package console

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

const (
	listedSchedules = 50
	// knownFires is the most that a call returns. More than bandFires in a day are drawn as a band.
	knownFires = 100
	bandFires  = 48
	ribbonSpan = 24 * time.Hour
)

// scheduleList is the data of the page of schedules.
type scheduleList struct {
	Rows []scheduleRow
	// Soonest is the one that fires next, if any.
	Soonest *scheduleRow
	// Fires counts those of the next day.
	Fires tally
	Axis  []string
	Next  string
	// While some queues are Unreached, there is only one page. Partial says that it may lack schedules of the others too.
	Unreached unreached
	Partial   bool
}

type scheduleRow struct {
	*v1.Schedule
	// Last is the state of its last task, or 0 if that is unknown.
	Last taskState
	// Ended says that the last task has ended so long ago that the server has forgotten how.
	Ended bool
	now   time.Time
}

func schedulesPage(r *request) (*view, error) {
	list := &scheduleList{Axis: []string{"now"}}
	schedules, err := r.findSchedules(list)
	if err != nil {
		return nil, err
	}
	for i := range time.Duration(4) {
		list.Axis = append(list.Axis, r.Now.Add((i+1)*ribbonSpan/4).Format("15:04"))
	}
	for _, s := range schedules {
		list.Rows = append(list.Rows, scheduleRow{Schedule: s, now: r.Now})
	}
	// The list has the next fire of each, so a row is of use even if these calls fail.
	each(list.Rows, func(s *scheduleRow) {
		more, err := r.schedules.GetSchedule(r.ctx, &v1.GetScheduleRequest{Namespace: r.Namespace, Queue: s.Queue, Name: s.Name, NextFires: knownFires}, r.seldom())
		if err == nil {
			s.Schedule = more.GetSchedule()
		}
		if s.LastTaskId != "" {
			last, err := r.tasks.GetTask(r.ctx, &v1.GetTaskRequest{Namespace: r.Namespace, Queue: s.Queue, Id: s.LastTaskId, Key: s.GetSpec().GetTask().GetKey()}, r.seldom())
			s.Last = taskState(last.GetTask().GetState())
			s.Ended = err != nil && reason.From(err).Code() == codes.NotFound
		}
	})
	for i, s := range list.Rows {
		fires := s.Ribbon().fires
		list.Fires.N, list.Fires.AtLeast = list.Fires.N+fires.N, list.Fires.AtLeast || fires.AtLeast
		if len(s.NextFires) > 0 && (list.Soonest == nil || s.NextFires[0].AsTime().Before(list.Soonest.NextFires[0].AsTime())) {
			list.Soonest = &list.Rows[i]
		}
	}
	return page("schedules", "Schedules", list), nil
}

// findSchedules returns the schedules of the page, and says in list what else there is.
func (r *request) findSchedules(list *scheduleList) (found []*v1.Schedule, _ error) {
	ask := func(ctx context.Context, queue, token string) (*v1.ListSchedulesResponse, error) {
		return r.schedules.ListSchedules(ctx, &v1.ListSchedulesRequest{Namespace: r.Namespace, Queue: queue, PageSize: listedSchedules, PageToken: token}, r.seldom())
	}
	all := func(ctx context.Context) error {
		resp, err := ask(ctx, r.Query.Get("queue"), r.Query.Get("page"))
		found, list.Next = resp.GetSchedules(), resp.GetNextPageToken()
		return err
	}
	if r.Query.Get("queue") != "" {
		err := all(r.ctx)
		return found, err
	}
	part, err := r.allOrReach(all)
	if part == nil {
		return found, err
	}
	list.Partial = part.more
	slices.SortFunc(part.rows, func(a, b queueRow) int { return strings.Compare(a.Name, b.Name) })
	for _, q := range part.rows {
		switch {
		case q.Unreached():
			list.Unreached = append(list.Unreached, q.Name)
		case len(found) >= listedSchedules:
			list.Partial = true
		default:
			resp, err := ask(r.ctx, q.Name, "")
			if err != nil && reason.From(err).Code() != codes.NotFound {
				return nil, err
			}
			found, list.Partial = append(found, resp.GetSchedules()...), list.Partial || resp.GetNextPageToken() != ""
		}
	}
	return found, nil
}

// Until returns the time until the next fire.
func (s scheduleRow) Until() time.Duration {
	return s.NextFires[0].AsTime().Sub(s.now).Truncate(time.Second)
}

// ribbon has the fires of the next day as paths on an axis of 1000.
type ribbon struct {
	Label, Fires string
	// Band is for fires that are too close to tell apart, and Unknown for the time after the last fire that is known.
	Band, Unknown string
	fires         tally
}

// Ribbon returns the fires of the next day.
func (s scheduleRow) Ribbon() ribbon {
	var places []float64
	for _, at := range s.NextFires {
		if x := 1000 * at.AsTime().Sub(s.now).Seconds() / ribbonSpan.Seconds(); x <= 1000 {
			places = append(places, max(x, 0))
		}
	}
	b := ribbon{fires: tally{N: int64(len(places)), AtLeast: len(places) == knownFires}}
	// A schedule that treats all hours alike goes on as it has begun. Of any other, only the known fires are drawn.
	fields := strings.Fields(s.GetSpec().GetCron())
	steady := s.GetSpec().GetEndAt() == nil && (len(fields) == 0 || len(fields) >= 5 && strings.Join(fields[len(fields)-4:], "") == "****")
	if b.fires.AtLeast && steady {
		b.fires = s.steadyFires()
	}
	if b.Label = show.Plural(b.fires.N, "fire") + " in the next 24 hours"; b.fires.AtLeast {
		b.Label = "At least " + b.Label
	}
	if len(places) > bandFires && steady {
		b.Band = fmt.Sprintf("M%.0f 12H1000", places[0])
		return b
	}
	for _, x := range places {
		b.Fires += fmt.Sprintf("M%.0f 4v16", x)
	}
	if len(places) == knownFires {
		b.Unknown = fmt.Sprintf("M%.0f 12H1000", slices.Max(places))
	}
	return b
}

// steadyFires counts the fires of the next day of a schedule that treats all hours alike, and has more than are known.
func (s scheduleRow) steadyFires() tally {
	first := s.NextFires[0].AsTime()
	left := s.now.Add(ribbonSpan).Sub(first)
	if every := s.GetSpec().GetEvery().AsDuration(); every > 0 {
		return tally{N: int64(left/every) + 1}
	}
	// Each fire of the first hour comes again every hour.
	var n int64
	for _, at := range s.NextFires {
		after := at.AsTime().Sub(first)
		if after >= time.Hour {
			return tally{N: n}
		} else if after <= left {
			n += int64((left-after)/time.Hour) + 1
		}
	}
	return tally{N: n, AtLeast: true}
}

// Outcome says what has become of its last task.
func (s scheduleRow) Outcome() string {
	switch running := s.Last.is(v1.TaskState_TASK_STATE_LEASED); {
	case s.Last.is(v1.TaskState_TASK_STATE_DEAD):
		return "Task is dead"
	case running && s.GetSpec().GetOverlap() == v1.ScheduleSpec_OVERLAP_SKIP:
		return "Still running: runs are skipped"
	case running:
		return "Still running"
	}
	return s.Last.String()
}

// askAboutSchedule returns the question before a change of the schedule that the URL names.
func askAboutSchedule(verb, effect string) func(*request) (*question, error) {
	return func(r *request) (*question, error) {
		queue, name := r.Query.Get("queue"), r.Query.Get("name")
		q := &question{Title: verb + " " + name + "?", Text: effect, Button: verb + " the schedule", Facts: []fact{{"Queue", queue}}, Back: r.backToSchedules()}
		if verb == "Delete" {
			q.Type, q.Grave = name, true
		}
		return q, r.need("manage", queue)
	}
}

var (
	askRunSchedule    = askAboutSchedule("Run", "The schedule runs now, even if it is paused. Its overlap policy applies.")
	askPauseSchedule  = askAboutSchedule("Pause", "The schedule adds no tasks until you resume it. Missed runs are not made up.")
	askResumeSchedule = askAboutSchedule("Resume", "The schedule continues with its next run.")
	askDeleteSchedule = askAboutSchedule("Delete", "Tasks that it has added are kept. This cannot be undone.")
)

// backToSchedules returns the address of the list in which a change was begun. "view" has the queue that it was limited to.
func (r *request) backToSchedules() string { return r.URL("schedules", "queue", r.Query.Get("view")) }

// afterSchedule returns to the list, unless the change has failed.
func (r *request) afterSchedule(verb string, err error) (*view, error) {
	if err != nil {
		return nil, err
	}
	return r.done(r.backToSchedules(), "%s %s.", verb, r.Query.Get("name")), nil
}

func runSchedule(r *request) (*view, error) {
	_, err := r.schedules.RunSchedule(r.ctx, &v1.RunScheduleRequest{Namespace: r.Namespace, Queue: r.Query.Get("queue"), Name: r.Query.Get("name"), TaskId: r.Form.Get("id")})
	return r.afterSchedule("Fired", err)
}

func pauseSchedule(r *request) (*view, error) {
	_, err := r.schedules.PauseSchedule(r.ctx, &v1.PauseScheduleRequest{Namespace: r.Namespace, Queue: r.Query.Get("queue"), Name: r.Query.Get("name")})
	return r.afterSchedule("Paused", err)
}

func resumeSchedule(r *request) (*view, error) {
	_, err := r.schedules.ResumeSchedule(r.ctx, &v1.ResumeScheduleRequest{Namespace: r.Namespace, Queue: r.Query.Get("queue"), Name: r.Query.Get("name")})
	return r.afterSchedule("Resumed", err)
}

func deleteSchedule(r *request) (*view, error) {
	_, err := r.schedules.DeleteSchedule(r.ctx, &v1.DeleteScheduleRequest{Namespace: r.Namespace, Queue: r.Query.Get("queue"), Name: r.Query.Get("name")})
	return r.afterSchedule("Deleted", err)
}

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
	}, payloadInputs(spec.GetTask().GetPayload(), format, spec.GetTask().GetJsonBytes()), []input{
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
		spec.Task.Payload, spec.Task.PayloadFormat, spec.Task.JsonBytes = typed.Payload, typed.PayloadFormat, typed.JsonBytes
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
	put, err := r.schedules.PutSchedule(r.ctx, &v1.PutScheduleRequest{Namespace: r.Namespace, Queue: queue, Name: name, Spec: spec})
	if err != nil {
		return nil, err
	}
	return r.done(r.URL("schedules"), "Created %s.%s", name, warningsOf(put.GetSchedule())), nil
}

// warningsOf returns sentences to follow a notice. The next page has them too, but may not show that part at once.
func warningsOf(saved interface{ GetWarnings() []string }) (sentences string) {
	for _, warning := range saved.GetWarnings() {
		sentences += " Warning: " + warning + "."
	}
	return sentences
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
	if err != nil {
		return nil, err
	}
	put, err := r.schedules.PutSchedule(r.ctx, &v1.PutScheduleRequest{Namespace: r.Namespace, Queue: r.Query.Get("queue"), Name: r.Query.Get("name"), Spec: spec})
	if err != nil {
		return nil, err
	}
	return r.done(r.backToSchedules(), "Saved %s.%s", r.Query.Get("name"), warningsOf(put.GetSchedule())), nil
}
