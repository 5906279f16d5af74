package world

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
	"github.com/switchyard-dev/switchyard/steps"
)

const (
	chatsQueue = "chats"
	// chatWait is how long a chat waits for a request or its approval. Its user takes up to twice as long.
	chatWait = 3 * time.Second
)

// chats are tasks that read a request, wait for its approval and continue as new, until they are idle.
type chats struct {
	l *load
	// addresses and approvals are by request. An approval is the value that the wait has received, or empty.
	addresses, approvals map[string]string
}

func startChats(l *load) {
	c := &chats{l: l, addresses: map[string]string{}, approvals: map[string]string{}}
	l.create(chatsQueue, &v1.QueueConfig{})
	l.work(l.client, chatsQueue, switchyard.HandlerFunc(c.handle))
	l.produce(c.converse)
}

func (c *chats) handle(ctx context.Context, _ *switchyard.Job) error {
	request, err := steps.NextMessage[string](ctx, "request", chatWait, "say")
	finished := false
	if err == nil && request != nil {
		err = c.seekApproval(ctx, request.Value)
	} else if err == nil {
		finished, err = steps.TryFinish(ctx, "finish")
	}
	if err != nil || finished {
		return err
	}
	return steps.ContinueAsNew(ctx, switchyard.Task{})
}

func (c *chats) seekApproval(ctx context.Context, request string) error {
	address := steps.Address(ctx, "approve")
	if earlier, ok := c.addresses[request]; ok && earlier != address {
		c.l.w.fail(verdict.Safety, "request %s is read twice", request)
	}
	c.addresses[request] = address
	var approval string
	if _, err := steps.First(ctx, steps.OnSignal("approve", &approval), steps.OnSleep("deadline", chatWait)); err != nil {
		return err
	}
	if earlier, ok := c.approvals[request]; (ok && earlier != approval) || (approval != "" && approval != request) {
		c.l.w.fail(verdict.Safety, "request %s has got the approval %q", request, approval)
	}
	c.approvals[request] = approval
	return nil
}

func (c *chats) must(what string, call func(context.Context) error) {
	if err := repeat(patience, call); err != nil {
		c.l.w.fail(verdict.Unsettled, "%s: %v", what, err)
	}
}

// converse makes up to three requests of a new chat, clicks on all their links each time, and judges what it was told.
func (c *chats) converse() {
	task := switchyard.TaskRef{Queue: chatsQueue, ID: switchyard.NewID()}
	c.must("a chat is not added", func(ctx context.Context) error {
		_, err := c.l.client.Add(ctx, chatsQueue, switchyard.Task{ID: task.ID, Kind: "chat"})
		return err
	})
	var requests []string
	var told []switchyard.Signaled
	for range 3 {
		time.Sleep(rand.N(2 * chatWait))
		request := switchyard.NewID()
		if !c.say(task, request) {
			break
		}
		time.Sleep(rand.N(2 * chatWait))
		told = append(told, c.click(task, request))
		for _, old := range requests {
			c.click(task, old)
		}
		requests = append(requests, request)
	}
	c.must("chat "+task.ID+" does not end", func(ctx context.Context) error {
		_, err := switchyard.AwaitResult[any](ctx, c.l.client, task)
		return err
	})
	for i, request := range requests {
		approval, settled := c.approvals[request]
		if !settled || told[i].Contested || (told[i].Late && approval != "") || (told[i].Received && approval == "") {
			c.l.w.fail(verdict.Safety, "request %s was told %+v; settled: %t, with the approval %q", request, told[i], settled, approval)
		}
	}
	c.l.w.result.Tasks++
}

// say reports whether the chat has accepted a request, and then waits for its address.
func (c *chats) say(task switchyard.TaskRef, request string) (accepted bool) {
	c.must("a request is not sent", func(ctx context.Context) error {
		_, err := c.l.client.SendWith(ctx, task, "say", request, switchyard.SendOptions{ID: request})
		accepted = err == nil
		if errors.Is(err, switchyard.ErrTaskFinishing) || errors.Is(err, switchyard.ErrTaskAlreadyCompleted) {
			return nil
		}
		return err
	})
	c.must("request "+request+" was accepted", func(context.Context) error {
		if accepted && c.addresses[request] == "" {
			return errors.New("it is not read")
		}
		return nil
	})
	return accepted
}

func (c *chats) click(task switchyard.TaskRef, request string) (told switchyard.Signaled) {
	c.must("an approval is not sent", func(ctx context.Context) (err error) {
		told, err = c.l.client.Answer(ctx, task, c.addresses[request], request)
		return err
	})
	return told
}
