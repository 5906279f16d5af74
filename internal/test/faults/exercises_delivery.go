//go:build linux

package main

import (
	"encoding/base64"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// Exercises of the features that decide which worker gets what, and when.

// calls has nothing to store, so only its messages cross versions.
func (x *exerciser) calls() (check func()) {
	x.create("")
	return func() {
		caller := newExerciser(x.run, x.nodes, x.queue)
		var returned atomic.Bool
		go func() {
			defer returned.Store(true)
			caller.expect(caller.call("CallService/Call", `"kind":"echo","payload":"AP8="`), `"payload":"AP8="`)
		}()
		encode := base64.StdEncoding.EncodeToString
		x.eventually("answering", func() error {
			for _, call := range x.call("CallService/PollCalls", `"identity":"worker","wait":"0.5s"`).(*v1.PollCallsResponse).Calls {
				answer := fmt.Sprintf(`"answers":[{"callToken":%q,"payload":%q}]`, encode(call.CallToken), encode(call.Payload))
				_, _, _ = x.try("CallService/AnswerCalls", answer) // The caller judges whether it arrives.
			}
			if !returned.Load() {
				return errors.New("the call does not return")
			}
			x.note("the caller", *caller.err)
			return nil
		})
	}
}

func (x *exerciser) fairness() (check func()) {
	const backlog = 6
	x.create("")
	for range backlog {
		x.add(`"kind":"work","fairnessKey":"large"`)
	}
	small := x.add(`"kind":"work","fairnessKey":"small"`)
	return func() {
		for range backlog / 2 {
			x.complete(x.poll(""))
		}
		x.reaches(small, "COMPLETED")
	}
}

func (x *exerciser) priorities() (check func()) {
	x.create("")
	low := x.add(`"kind":"work","priority":5`)
	high := x.add(`"kind":"work","priority":1`)
	return func() {
		x.take(high)
		x.take(low)
	}
}

func (x *exerciser) stickyQueues() (check func()) {
	const sticky = `"stickyWorker":"worker"`
	x.create("")
	id := switchyard.NewID()
	x.eventually("adding", func() error {
		// An owner accepts the task only if it has seen the worker.
		x.call("TaskService/PollTasks", `"identity":"worker","wait":"0.05s",`+sticky)
		_, _, err := x.try("TaskService/AddTasks", fmt.Sprintf(`"tasks":[{"id":%q,"kind":"work"}],%s`, id, sticky))
		return err
	})
	return func() { x.expect(x.poll(sticky), `"id":%q`, id) }
}

func (x *exerciser) keys() (check func()) {
	x.create(`"keyConcurrency":1`)
	first := x.leased(`"kind":"work","key":"ann"`)
	second := x.add(`"kind":"work","key":"ann"`)
	return func() {
		x.deliversNothing()
		x.complete(first)
		x.take(second)
	}
}

func (x *exerciser) dependencies() (check func()) {
	x.create("")
	parent := x.leased(`"kind":"parent"`)
	dependents := x.otherQueue("dependents")
	dependent := dependents.add(`"kind":"dependent","after":[{"queue":%q,"id":%q}]`, x.queue, parent.GetId())
	return func() {
		dependents.deliversNothing()
		x.complete(parent)
		dependents.take(dependent)
	}
}

func (x *exerciser) uniqueTasks() (check func()) {
	const unique = `"kind":"work","unique":{"value":"report","mode":"MODE_KEEP_FIRST"}`
	x.create("")
	first := x.add(unique)
	return func() {
		x.expect(x.call("TaskService/AddTasks", `"tasks":[{%s}]`, unique), `"results":[{"merged":true,"id":%q}]`, first)
		x.take(first)
		x.deliversNothing()
	}
}

func (x *exerciser) superseding() (check func()) {
	const unique = `"kind":"work","unique":{"value":"report","mode":"MODE_REPLACE"}`
	x.create("")
	outdated := x.leased(unique)
	x.fail(outdated, `"error":"try later","retryDelay":`+anHour)
	return func() {
		newer := x.add(unique + `,"payload":"Ag=="`)
		x.reaches(outdated.GetId(), "SUPERSEDED")
		x.expect(x.take(newer), `"payload":"Ag=="`)
	}
}

func (x *exerciser) onlyKinds() (check func()) {
	x.create("")
	other := x.add(`"kind":"other"`)
	known := x.add(`"kind":"known"`)
	return func() {
		x.expect(x.poll(`"kinds":["known"],"onlyKinds":true`), `"id":%q`, known)
		x.take(other)
	}
}

func (x *exerciser) watchLeases() (check func()) {
	x.create("")
	task := x.leased(`"kind":"work"`)
	return func() {
		x.call("TaskService/WatchLeases", `"leaseTokens":[%q],"wait":"0.05s"`, tokenOf(task))
		x.change("TaskService/CancelTask", `"id":%q`, task.GetId())
		x.refused(reason.TaskCancelled, "TaskService/WatchLeases", `"leaseTokens":[%q],"wait":"5s"`, tokenOf(task))
	}
}

func (x *exerciser) abandonPoll() (check func()) {
	x.create("")
	id := x.add(`"kind":"work","maxAttempts":1`)
	pollID := "the poll for " + id
	x.eventually("leasing "+id, func() error {
		x.call("TaskService/PollTasks", `"wait":"1s","pollId":%q,"leaseTime":%s`, pollID, anHour)
		task := x.call("TaskService/GetTask", `"id":%q`, id).(*v1.GetTaskResponse).GetTask()
		if task.GetState() != v1.TaskState_TASK_STATE_LEASED {
			return fmt.Errorf("it is %v", task.GetState())
		}
		return nil
	})
	return func() {
		x.call("TaskService/AbandonPolls", `"pollIds":[%q]`, pollID)
		x.expect(x.take(id), `"attempt":1`)
	}
}

func (x *exerciser) abandonIsRefused() {
	x.refused(reason.FeatureNotEnabled, "TaskService/AbandonPolls", `"pollIds":["a poll that was never sent"]`)
}

func (x *exerciser) completeAndPoll() (check func()) {
	completeWithPoll := func(task *v1.LeasedTask) {
		next := x.add(`"kind":"next"`)
		polled := x.poll(fmt.Sprintf(`"complete":{"leaseTokens":[%q]}`, tokenOf(task)))
		x.expect(polled, `"id":%q`, next)
		x.complete(polled)
		x.reaches(task.GetId(), "COMPLETED")
	}
	x.create("")
	completeWithPoll(x.leased(`"kind":"work"`))
	task := x.leased(`"kind":"work"`)
	return func() { completeWithPoll(task) }
}

func (x *exerciser) queueHold() (check func()) {
	x.create("")
	x.call("QueueService/HoldQueue", `"duration":`+anHour)
	held := x.add(`"kind":"work"`)
	return func() {
		x.deliversNothing()
		x.call("QueueService/ResumeQueue", "")
		x.take(held)
	}
}

func (x *exerciser) fairnessKeyHold() (check func()) {
	x.create("")
	x.call("QueueService/HoldQueue", `"fairnessKey":"held","duration":`+anHour)
	held := x.add(`"kind":"work","fairnessKey":"held"`)
	free := x.add(`"kind":"work","fairnessKey":"free"`)
	return func() {
		x.take(free)
		x.deliversNothing()
		x.call("QueueService/ResumeQueue", "")
		x.take(held)
	}
}

// rateBurst has a rate that alone would let one task through at a time.
func (x *exerciser) rateBurst() (check func()) {
	const burst = 3
	x.create(`"rateLimit":1,"rateBurst":%d`, burst)
	for range 3 * burst {
		x.add(`"kind":"work"`)
	}
	return func() {
		x.eventually("a burst", func() error {
			tasks := x.call("TaskService/PollTasks", `"identity":"worker","maxTasks":10,"wait":"1s","leaseTime":"1s"`).(*v1.PollTasksResponse).Tasks
			if len(tasks) == burst {
				return nil
			}
			recorded.Pause(x.run.ctx, (burst+1)*time.Second) // A burst needs a quiet time before it.
			return fmt.Errorf("%d tasks came at once, not %d", len(tasks), burst)
		})
	}
}
