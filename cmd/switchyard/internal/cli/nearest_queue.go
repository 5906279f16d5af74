package cli

import (
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// nearestQueue returns the queue that a misspelt name may mean, or "". It reads one page of names, and ignores errors.
func (a *App) nearestQueue(name string) string {
	a.listQueues.Do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), completionTimeout)
		defer cancel()
		page, _ := a.Queues().ListQueues(ctx, &v1.ListQueuesRequest{Namespace: a.Namespace, PageSize: PageSize})
		for _, q := range page.GetQueues() {
			a.queueNames = append(a.queueNames, q.GetQueue().GetName())
		}
	})
	if near := Nearest(name, a.queueNames); near != name {
		return near
	}
	return ""
}
