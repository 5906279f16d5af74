package console

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/console/taskquery"
)

// What a list says about why its tasks are in it, and the searches that it leads to.

// foundIn is where a task has a text of the search.
type foundIn struct{ Place, Excerpt string }

// Found returns one for each text.
func (t taskRow) Found() (all []foundIn) {
	for _, m := range []*v1.SearchMatch{t.GetTextMatch(), t.GetErrorMatch()} {
		if m == nil {
			continue
		}
		found := foundIn{text.Place(m.GetPlace(), m.GetName()), m.GetExcerpt()}
		if m.GetPlace() == api.PlaceLastError && found.Excerpt == t.GetErrorHeadline() {
			found.Excerpt = "" // The row has it already.
		}
		all = append(all, found)
	}
	return all
}

// OtherHeaders returns the excerpt of the headers, unless Found shows all of it.
func (t taskRow) OtherHeaders() string {
	if m := t.GetTextMatch(); t.GetHeaderExcerpt() == m.GetName()+"="+m.GetExcerpt() {
		return ""
	}
	return t.GetHeaderExcerpt()
}

// Took returns the task's whole life. Below feature level 6, only the time of its last attempt is known.
func (t taskRow) Took() *durationpb.Duration { return cmp.Or(t.GetTotalTime(), t.GetRunTime()) }

// KeyURL returns the address of a search that is narrowed to a fairness key.
func (r *request) KeyURL(q taskquery.Query, key string) string {
	return r.searchURL("tasks", q.With("fairness-key", key))
}

// WithoutChildren returns the address of the same search without children, or "" if the list shows none.
func (r *request) WithoutChildren(l *taskList) string {
	if !slices.ContainsFunc(l.Rows, func(t taskRow) bool { return t.GetCaller() != nil }) {
		return ""
	}
	return r.searchURL("tasks", l.Query.With(taskquery.NoChildren.Name, taskquery.NoChildren.Value))
}

// InEarlierErrors returns the address of a search that extends the condition on last errors to all, or "" if there is no such condition.
func (r *request) InEarlierErrors(l *taskList) string {
	if l.Query.Get("error") == "" || l.Query.Get("failed-with") != "" {
		return ""
	}
	return r.searchURL("tasks", l.Query.AsFailedWith("error"))
}

// OnlyFailed returns the address of a search for the text in errors alone, or "" if the list has found it in none.
func (r *request) OnlyFailed(l *taskList) string {
	inError := func(t taskRow) bool {
		return slices.Contains([]string{api.PlaceLastError, api.PlaceEarlierError, api.PlaceStepError}, t.GetTextMatch().GetPlace())
	}
	if l.Query.Get("failed-with") != "" || !slices.ContainsFunc(l.Rows, inError) {
		return ""
	}
	return r.searchURL("tasks", l.Query.AsFailedWith("text"))
}
