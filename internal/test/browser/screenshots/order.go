package main

import (
	"context"
	"fmt"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/browser"
)

// orderBook runs a task with steps until it waits for the customer's approval. It returns when ctx ends.
func (c *company) orderBook(ctx context.Context) (err error) {
	const orders, chapters = "book-orders", "book-chapters"
	// After the first error, these functions make no more calls.
	call := func(queue, verb string, body object) {
		if err == nil {
			err = c.node.Call(ctx, "/queues/"+queue+"/tasks:"+verb, body, nil)
		}
	}
	lease := func(queue string) string {
		for err == nil {
			var leases []browser.Lease
			if leases, err = c.node.Poll(ctx, queue, "orders-01:2114", 1); len(leases) > 0 {
				return leases[0].LeaseToken
			}
		}
		return ""
	}
	// work runs one step of the order, and suspends it at the following wait.
	work := func(name, line string, value, wait object) {
		token := lease(orders)
		call(orders, "log", object{"batches": []object{{"leaseToken": token, "lines": []object{{"level": "info", "step": name, "text": line}}}}})
		pause(ctx, 2*time.Second)
		call(orders, "record", object{"records": []object{{"leaseToken": token, "name": name, "elapsed": "2s", "value": object{"json": value}}}})
		wait["leaseToken"] = token
		call(orders, "record", object{"records": []object{wait}})
		call(orders, "release", object{"leaseTokens": []string{token}})
	}

	for _, queue := range []string{orders, chapters} {
		if err := c.node.Call(ctx, "/queues", object{"queue": queue}, nil); err != nil {
			return err
		}
	}
	call(orders, "add", object{"tasks": []object{{"kind": "book.order", "json": object{"order": "KP-481516"}}}})
	var children []object
	for i := range 4 {
		children = append(children, object{"queue": chapters, "task": object{"kind": "chapter.render", "json": i + 1}})
	}
	work("scan", "scanning 212 photos", object{"photos": 212}, object{"name": "chapters", "type": "STEP_TYPE_GATHER", "children": children})
	for i := range children {
		token := lease(chapters)
		pause(ctx, 2*time.Second)
		call(chapters, "complete", object{"leaseTokens": []string{token}, "results": []object{{"json": object{"pages": 18 + 4*i}}}})
	}
	work("merge", fmt.Sprintf("merging %d chapters into the proof", len(children)), object{"proof": "KP-481516.pdf"},
		object{"name": "approval", "type": "STEP_TYPE_RECEIVE", "signals": []string{"approval"}, "wait": "259200s"})
	lease(orders) // The worker goes on polling, or the page would warn that there is none.
	return err
}
