package console

import (
	"slices"
	"strconv"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/console/taskquery"
)

// history is what a list from SearchTasks has besides its tasks.
type history struct {
	*v1.SearchTasksResponse // the last one
	// Named has the tasks whose unique value is the text.
	Named []*v1.TaskRef
	// InErrors is the address of a search for the text in errors alone. It is empty if there is no text.
	InErrors string
	// Narrow says that the text was not looked for in headers, results and earlier errors.
	Narrow bool
	// Keys counts all matches by fairness key. It is set on the first page of a search for failures.
	Keys *keyTally
}

// NarrowNote goes with Narrow.
func (*history) NarrowNote() string { return text.NarrowSearch }

// shownUnkept is how many queues a page names that keep nothing.
const shownUnkept = 5

// Unkept returns the first of those, and MoreUnkept the number of the others.
func (h *history) Unkept() []string {
	return h.QueuesKeepingNothing[:len(h.QueuesKeepingNothing)-h.MoreUnkept()]
}
func (h *history) MoreUnkept() int { return max(len(h.QueuesKeepingNothing)-shownUnkept, 0) }

// searchHistory fills in the newest tasks that match. It leaves list.History nil if the list has to go queue by queue: before an
// upgrade is finished, around unreachable queues, and to show exactly what a change of all that match would select.
func (r *request) searchHistory(list *taskList, filter *v1.TaskFilter) error {
	if len(list.Unreached) > 0 || r.Query.Get("select") == "all" || r.Query.Has("from") || r.Query.Has("page") {
		return nil
	}
	req := &v1.SearchTasksRequest{Namespace: r.Namespace, Queue: list.Queue, Filter: filter, Text: list.Query.Get("text"), PageToken: r.Query.Get("after")}
	if typed := list.Query.Get("failed-with"); typed != "" {
		req.FailedWith = &typed
	}
	h := &history{}
	if req.PageToken != "" {
		list.First = r.searchURL("tasks", list.Query)
		list.Scanned, _ = strconv.ParseInt(r.Query.Get("scanned"), 10, 64)
		list.Unreadable = parseUnreadable(r.Query.Get("unreadable"))
	}
	began := time.Now()
	for more := true; more; more = req.PageToken != "" && len(list.tasks) < listedTasks && time.Since(began) < searchTime {
		req.PageSize = int32(listedTasks - len(list.tasks))
		resp, err := r.tasks.SearchTasks(r.ctx, req)
		if reason.Of(err) == reason.FeatureNotEnabled && req.FailedWith == nil {
			return nil
		}
		if err != nil {
			return err
		}
		h.SearchTasksResponse = resp
		list.tasks = append(list.tasks, resp.GetTasks()...)
		h.Narrow = h.Narrow || (req.Text != "" && !resp.GetFullSearch())
		list.Scanned += resp.GetScanned()
		if req.Text != "" || filter.GetPayloadContains() != "" {
			list.Unreadable.Add(resp.UnreadablePayloads)
		}
		req.PageToken = resp.GetNextPageToken()
	}
	if req.PageToken != "" {
		list.Next = r.searchURL("tasks", list.Query, "after", req.PageToken, "scanned", strconv.FormatInt(list.Scanned, 10), "unreadable", formatUnreadable(list.Unreadable))
	}
	if req.Text != "" {
		h.InErrors = r.searchURL("tasks", list.Query.TextAsError())
		// This finds an old task long before the search gets there. Not every text is a valid unique value.
		named, _ := r.tasks.FindTasks(r.ctx, &v1.FindTasksRequest{Namespace: r.Namespace, Queue: list.Queue, Unique: req.Text, Key: filter.GetKey()})
		h.Named = named.GetTasks()[:min(len(named.GetTasks()), listedTasks)]
	}
	if !matchesEnded(filter) {
		h.QueuesKeepingNothing = nil
	}
	hasEnded := matchesEnded(filter) && (len(h.QueuesKeepingNothing) == 0 || slices.ContainsFunc(list.tasks, func(t *v1.Task) bool { return t.GetKeptUntil() != nil }))
	list.Changeable = !list.Query.HasText() && filter.GetPayloadContains() == "" && !hasEnded
	list.History = h
	list.Partial = h.GetMoreQueues()
	list.AmongCompleted = ""
	if req.FailedWith != nil && list.First == "" {
		h.Keys = r.tallyKeys(list, req)
	}
	return nil
}

// uncounted stands for text.Unreadable.Uncounted in an address.
const uncounted = "unknown"

// formatUnreadable returns the count so far for the address of the next page, and parseUnreadable reads it there.
func formatUnreadable(u text.Unreadable) string {
	switch {
	case u.Uncounted:
		return uncounted
	case u.N == 0:
		return ""
	}
	return strconv.FormatInt(u.N, 10)
}

func parseUnreadable(value string) text.Unreadable {
	n, _ := strconv.ParseUint(value, 10, 62)
	return text.Unreadable{N: int64(n), Uncounted: value == uncounted}
}

// matchesEnded reports whether a search can find tasks that have ended.
func matchesEnded(f *v1.TaskFilter) bool {
	if f.GetErrorContains() != "" || f.GetErrorGroup() != "" || f.GetStep() != "" || len(f.GetWorkers()) > 0 || f.GetSilent() || f.GetSilentFor() != nil {
		return false
	}
	return len(f.GetStates()) == 0 || slices.ContainsFunc(f.GetStates(), func(s v1.TaskState) bool { return taskState(s).Ended() })
}

// StateLinks returns the same search for the states that are asked for most.
func (r *request) StateLinks(q taskquery.Query) (links []link) {
	rest := slices.DeleteFunc(slices.Clone(q), func(c taskquery.Condition) bool { return c.Name == "state" || c.Name == "step" })
	add := func(name string, other taskquery.Query) {
		links = append(links, link{Name: name, URL: r.searchURL("tasks", other), Current: slices.Equal(other, q)})
	}
	add("All", rest)
	add("At a step", rest.With("state", "held").With("step", "*"))
	add("Dead", rest.With("state", "dead"))
	add("Completed", rest.With("state", "completed"))
	return links
}
