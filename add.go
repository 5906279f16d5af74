package switchyard

import (
	"cmp"
	"context"
	"errors"

	"github.com/switchyard-dev/switchyard/internal/client/adds"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
)

// opAdd names all kinds of adds in errors and for observers.
const opAdd = "add to queue"

// Add adds a task to a queue. When it returns without an error, the task is
// durable.
//
// After an error, the task may or may not have been added, unless the error has
// a reason that rules one of these out. It is safe to add the task again with
// the same ID within 10 minutes.
//
// Tasks of a key are in order if each Add starts after the one before has
// succeeded. Concurrent calls have no order.
//
// Add copies the task, so the caller can reuse its memory as soon as Add
// returns.
func (c *Client) Add(ctx context.Context, queue string, task Task) (AddResult, error) {
	if c.opts.addMiddleware != nil {
		return c.addWrapped(ctx, queue, task)
	}
	return c.add(ctx, queue, &task)
}

func (c *Client) add(ctx context.Context, queue string, task *Task) (AddResult, error) {
	id := task.ID
	if id == "" {
		id = NewID()
	}
	a, err := c.adders.For(queue)
	if err != nil {
		return AddResult{}, err
	}
	if err := c.requireForTask(ctx, task); err != nil {
		return AddResult{}, err
	}
	if c.opts.codecs != nil {
		encoded, err := c.encodeTask(ctx, queue, *task, c.opts.codecs.Encode)
		if err != nil {
			return AddResult{}, err
		}
		task = &encoded
	}
	call := a.NewCall(1)
	call.Dependencies = len(task.After)
	if call.Encoded, err = appendTask(call.Encoded, task, id); err != nil {
		call.Recycle()
		return AddResult{}, addError(ctx, queue, err)
	}
	tries := c.rpc.Attempts(opAdd)
	defer func() { tries.End(err) }()
	var past errclass.PastTries
	for try := 1; ; try++ {
		call, err = a.Add(ctx, call)
		past.Unsure = past.Unsure || call.Repeated
		if errors.Is(err, adds.ErrAbandoned) { // the call still belongs to its request
			err = ctx.Err()
			return AddResult{}, addError(ctx, queue, past.Explain(err))
		}
		if err == nil {
			err = call.Outcomes[0].Err
		}
		if err == nil {
			result := addResultOf(&call.Outcomes[0], queue, task, id, try > 1 || call.Repeated)
			a.Warn(queue, result.ID, result.Warning)
			call.Recycle()
			return result, nil
		}
		if !c.rpc.Repeats(err, try) || !call.Again(ctx, &tries, err) {
			call.Recycle()
			return AddResult{}, addError(ctx, queue, past.Explain(err))
		}
		past.Note(err)
	}
}

// addResultOf returns what the outcome of a try means for a task that was sent with id.
func addResultOf(o *adds.Outcome, queue string, task *Task, id string, repeated bool) AddResult {
	return AddResult{
		ID: cmp.Or(o.ID, id),
		// Only an earlier try can have added an ID that the client generated.
		AlreadyAdded: o.AlreadyAdded && (!repeated || task.ID != ""),
		Merged:       o.Merged,
		Sequence:     o.Sequence,
		Warning:      o.Warning,
		Err:          o.Err,
		queue:        queue,
		key:          task.Key,
	}
}

func addError(ctx context.Context, queue string, err error) error {
	return rpc.CallError(ctx, opAdd, quote(queue), err)
}
