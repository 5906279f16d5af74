package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// idPrefix makes a UUID of three digits. Logs leave it out.
const idPrefix = "00000000-0000-4000-8000-000000000"

// uses decides whether a job gets a feature.
func (t *trial) uses(j *job, feature string) bool {
	if n := t.r.IntN(20); n == 0 || n < 8 && t.likes[feature] {
		j.met[feature] = true
	}
	return j.met[feature]
}

// newJob makes a job with the options that the task of a schedule can have too.
func (t *trial) newJob(s *site) *job {
	j := &job{site: s, added: time.Now(), met: map[string]bool{}, TaskSpec: &v1.TaskSpec{
		Kind: "k", Payload: payloadOf(t.r.IntN(1000)), Key: pick(t.r, "", "x", "x", "x", "y", "z"),
		MaxAttempts: pick[int32](t.r, 1, 2, 3, api.UnlimitedAttempts), Retry: pick(t.r, nil, &v1.RetryPolicy{NoBackoff: true}),
	}}
	if t.uses(j, "priority") {
		j.Priority = pick[int32](t.r, 1, 5)
	}
	if t.uses(j, "fairness") {
		j.FairnessKey = pick(t.r, "f", "g")
	}
	return j
}

// unique picks a unique mode, or none. Modes share a value if the docs say what that means.
func (t *trial) unique(j *job) *v1.Unique {
	modes := map[string]*v1.Unique{
		"keep first":    {Value: "u", Mode: v1.Unique_MODE_KEEP_FIRST},
		"until started": {Value: "u", Mode: v1.Unique_MODE_KEEP_FIRST, UntilStarted: true},
		"window":        {Value: "w", Mode: v1.Unique_MODE_KEEP_FIRST, Window: durationpb.New(20 * time.Second)},
		"replace":       {Value: "u", Mode: v1.Unique_MODE_REPLACE},
		"debounce":      {Value: "u", Mode: v1.Unique_MODE_DEBOUNCE, Debounce: durationpb.New(6 * time.Second), MaxDelay: durationpb.New(10 * time.Second)},
		"run again":     {Value: "r", Mode: v1.Unique_MODE_RUN_AGAIN},
	}
	for _, name := range some(t.r, slices.Sorted(maps.Keys(modes)), 4) {
		if t.uses(j, name) {
			return modes[name]
		}
	}
	return nil
}

func (t *trial) ref(j *job) *v1.TaskRef {
	return &v1.TaskRef{Queue: j.site.name, Id: j.Id, Key: pick(t.r, "", j.Key)}
}

// tie makes a job depend on others, or on its unique value. It returns the final task of the batch that the job joins.
func (t *trial) tie(j *job) (final *job) {
	final = cmp.Or(t.where(func(f *job) bool {
		return f.state == waiting && !f.reserved && f.members != f.BatchSize && !(f.site.Ordered && slices.Contains(t.group(j), f))
	})...)
	if final != nil && t.r.IntN(2) == 0 {
		j.Batch, j.met["batch"] = t.ref(final), true
		return final
	}
	if j.Unique = t.unique(j); j.Unique == nil && t.uses(j, "batch") {
		j.BatchSize = pick[int64](t.r, 1, 2, api.OpenBatch)
	}
	if parents := t.where(func(p *job) bool { return p.standIn().state < moved }); len(parents) > 0 && t.uses(j, "dependency") {
		for _, p := range some(t.r, parents, 1+t.r.IntN(2)) {
			if j.After = append(j.After, t.ref(p)); !slices.Contains(j.parents, p.standIn()) {
				j.parents = append(j.parents, p.standIn())
			}
		}
	}
	j.IgnoreFailedDependencies = j.waitingFor() != 0 && t.r.IntN(3) == 0
	return nil
}

// timedJob is newJob with an id and times.
func (t *trial) timedJob(s *site) *job {
	j := t.newJob(s)
	t.ids++
	j.Id = fmt.Sprintf("%s%03d", idPrefix, t.ids)
	if t.uses(j, "delay") {
		j.Delay = t.seconds()
		j.runAt = j.added.Add(j.Delay.AsDuration())
		j.due = j.runAt
	}
	if t.uses(j, "time to live") {
		j.TimeToLive = durationpb.New(j.Delay.AsDuration() + t.seconds().AsDuration() + 5*time.Second)
		j.deadline = j.added.Add(j.TimeToLive.AsDuration())
		j.expires = j.deadline
	}
	return j
}

func (t *trial) add() {
	j := t.timedJob(t.site())
	final := t.tie(j)
	t.added(j, final, t.sendAdds(j.site, j.TaskSpec)[0])
}

// addNewer adds a task with the value of one that is there, which chance alone would rarely do.
func (t *trial) addNewer() {
	older := cmp.Or(some(t.r, t.where(func(o *job) bool { return o.stored() && o.Unique != nil && o.Unique.Window == nil }), 1)...)
	if older == nil {
		return
	}
	if older.live() && t.r.IntN(2) == 0 {
		j := t.timedJob(t.site())
		j.After, j.parents, j.met["dependency"] = []*v1.TaskRef{t.ref(older)}, []*job{older}, true
		t.added(j, nil, t.sendAdds(j.site, j.TaskSpec)[0])
		t.rest()
	}
	j := t.timedJob(older.site)
	j.Key, j.Unique = older.Key, &v1.Unique{Value: older.Unique.Value, Mode: pick(t.r, v1.Unique_MODE_REPLACE, v1.Unique_MODE_RUN_AGAIN)}
	t.added(j, nil, t.sendAdds(j.site, j.TaskSpec)[0])
}

// addMany adds several tasks in one request, in whose order they take effect.
func (t *trial) addMany() {
	s := t.site()
	if s.MaxLength > 0 || s.MaxDependents > 0 {
		return // which of them fit would depend on their partitions
	}
	var jobs []*job
	var specs []*v1.TaskSpec
	for range 2 + t.r.IntN(3) {
		j := t.timedJob(s)
		j.Unique = t.unique(j)
		jobs, specs = append(jobs, j), append(specs, j.TaskSpec)
	}
	for i, result := range t.sendAdds(s, specs...) {
		t.added(jobs[i], nil, result)
	}
}

func (t *trial) sendAdds(s *site, specs ...*v1.TaskSpec) []*v1.AddTasksResponse_Result {
	results := send(t, (*node).AddTasks, &v1.AddTasksRequest{Queue: s.name, Tasks: specs}).GetResults()
	t.require(len(results) == len(specs), "%d results for %d tasks", len(results), len(specs))
	return results
}

// pastAdd is an add that has succeeded.
type pastAdd struct {
	site   *site
	spec   *v1.TaskSpec
	result *v1.AddTasksResponse_Result
}

// repeat sends past adds again, which has to change nothing.
func (t *trial) repeat() {
	for _, a := range some(t.r, t.adds, 3) {
		got := t.sendAdds(a.site, a.spec)[0]
		t.require(got.Id == a.result.Id && got.Merged == a.result.Merged && (got.AlreadyAdded || got.Merged), "the first answer was %v", a.result)
	}
}

// added judges the result of an add.
func (t *trial) added(j, final *job, result *v1.AddTasksResponse_Result) {
	if result.Error == nil {
		t.adds = append(t.adds, pastAdd{j.site, proto.CloneOf(j.TaskSpec), result})
	}
	standIns := t.standIns(j)
	apart := func(o *job) bool {
		return replaces(j.Unique) && (o.blocked() || j.FairnessKey != "" && o.FairnessKey != j.FairnessKey)
	}
	if len(standIns) > 0 && (result.Merged || !slices.ContainsFunc(standIns, apart)) {
		i := slices.IndexFunc(standIns, func(o *job) bool { return o.Id == result.GetId() })
		t.require(result.GetMerged() && i >= 0 && !apart(standIns[i]), "%v should be merged into one of %v", j, standIns)
		into := standIns[i]
		deadline := into.deadline
		expires := into.expires
		late := into.tooLateFor(j)
		t.require(late || result.Warning == nil, "%v could honour the deadline of %v", into, j)
		// The answer to a repeated add has no warning.
		t.merge(into, j)
		if result.Warning != nil || (late && result.AlreadyAdded) {
			into.deadline, into.expires = deadline, expires
		}
		return
	}
	full := t.full(j.site)
	dependent := j.hasOpenParents() || j.BatchSize != 0
	if dependent {
		full = t.crowded(j.site, j.Batch != nil)
		t.reached["dependents have a limit of their own"] = t.reached["dependents have a limit of their own"] || full != t.full(j.site)
	}
	takesPlace := replaces(j.Unique) && len(t.twins(j, func(o *job) bool { return o.state == waiting })) > 0
	heldGroups := j.Batch != nil && j.site.Ordered
	// Several partitions learn of each other's lengths with a delay.
	if result.GetError().GetReason() == reason.QueueFull && (full || (j.site.Partitions > 1 && t.seemsFull(j, dependent))) {
		if final != nil && t.shaken() {
			final.reserved = true
		}
		return
	}
	t.require(result.GetId() == j.Id && result.Error == nil && (!result.AlreadyAdded || t.shaken()), "%v should be added", j)
	t.require(!full || takesPlace || heldGroups || j.site.Partitions > 1, "%v is added to a full queue", j)
	j.sequence = result.Sequence
	for _, o := range t.where(func(o *job) bool { return o.site == j.site && o.Key == j.Key && j.Key != "" }) {
		t.require(o.sequence < j.sequence, "the sequence of %v is not above that of %v", j, o)
	}
	t.admit(j, final)
}

// admit puts a job that was added into the world.
func (w *world) admit(j, final *job) {
	w.jobs = append(w.jobs, j)
	w.ages++
	if j.age, j.latest = w.ages, replaces(j.Unique); j.latest {
		j.due = j.startWith(j)
	}
	if d := j.Unique.GetWindow(); d != nil {
		j.window = j.added.Add(d.AsDuration())
	}
	for _, p := range slices.Clone(j.parents) {
		if !p.live() {
			w.hear(j, p)
		}
	}
	j.startClock()
	if final != nil {
		final.parents, final.members = append(final.parents, j), final.members+1
	}
}

func (t *trial) closeBatch() {
	if j := cmp.Or(t.where(func(j *job) bool { return j.stored() && !j.reserved && j.BatchSize == api.OpenBatch })...); j != nil {
		j.BatchSize = j.members + t.r.Int64N(2)
		send(t, (*node).CloseBatch, &v1.CloseBatchRequest{Queue: j.site.name, Id: j.Id, Size: j.BatchSize})
		t.unblocked(j)
	}
}
