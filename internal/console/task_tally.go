package console

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

const (
	// talliedTasks limits the matches that are counted by fairness key, and talliedKeys the keys that are shown.
	talliedTasks = 10_000
	talliedKeys  = 20
	// tallyPage is the largest page of a search.
	tallyPage = 1000
)

// keyTally counts the matches of a search by fairness key, which says whom an outage has hit.
type keyTally struct {
	Total tally
	// Top has the keys with the most tasks, and More counts the other keys. It is empty if no task has a key.
	Top  []keyCount
	More int
	// scanned is how many tasks were looked at beyond the list.
	scanned int64
}

type keyCount struct {
	Key   string
	Tasks int64
	// URL is the address of the same search for this key. It is empty for the tasks without one.
	URL string
}

// tallyKeys counts the tasks of a list, and those that next leads to. An error only makes the counts lower bounds.
func (r *request) tallyKeys(list *taskList, next *v1.SearchTasksRequest) *keyTally {
	t := &keyTally{}
	counts := map[string]int64{}
	add := func(tasks []*v1.Task) {
		for _, task := range tasks {
			counts[task.GetFairnessKey()]++
			t.Total.N++
		}
	}
	add(list.tasks)
	ctx, cancel := context.WithTimeout(r.ctx, countTime)
	defer cancel()
	next = proto.CloneOf(next)
	next.PageSize = tallyPage
	for next.PageToken != "" && t.Total.N < talliedTasks {
		resp, err := r.tasks.SearchTasks(ctx, next)
		if err != nil {
			break
		}
		add(resp.GetTasks())
		t.scanned += resp.GetScanned()
		next.PageToken = resp.GetNextPageToken()
	}
	t.Total.AtLeast = next.PageToken != "" || list.incomplete()
	if counts[""] == t.Total.N {
		return t
	}
	keys := slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(cmp.Compare(counts[b], counts[a]), cmp.Compare(a, b)) })
	keys, t.More = firstOf(keys, talliedKeys)
	for _, key := range keys {
		count := keyCount{Key: key, Tasks: counts[key]}
		if key != "" {
			count.URL = r.KeyURL(list.Query, key)
		}
		t.Top = append(t.Top, count)
	}
	return t
}
