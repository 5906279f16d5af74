package steps_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/switchyard-dev/switchyard/steps"
)

// A program is drawn from a seed, and runs on any host: the real server, or a stand-in that never replays.

type op int

const (
	opStep op = iota
	opFail
	opFlaky // succeeds in the second of its own attempts
	opSleep
	opSignal
	opMessage
	opGather
	opSequence
	opLoop
	opAll
	opFirst
	opRace // of goroutines
	opTry
	opCount
)

type node struct {
	op    op
	parts []*node
}

func draw(random *rand.Rand, depth int) *node {
	n := &node{op: op(random.IntN(int(opCount)))}
	if depth == 0 {
		n.op %= opSequence
	}
	for i := 0; n.op >= opSequence && (i < 2 || (i < 3 && random.IntN(2) == 0)); i++ {
		if n.op == opFirst || n.op == opRace {
			n.parts = append(n.parts, &node{op: opSleep + op(random.IntN(4))})
		} else {
			n.parts = append(n.parts, draw(random, depth-1))
		}
	}
	return n
}

// wait is a sleep, or a wait for a signal, a message or children. Only the test ends it.
type wait struct {
	op   op
	name string
}

// customers are the payloads of a gather's children. Each run lists them in another order.
var customers = map[string]bool{"a": true, "b": true, "c": true}

type host interface {
	step(ctx context.Context, kind op, name, input string) (string, error)
	first(ctx context.Context, waits ...wait) (string, error)
}

// failed tells the failure of a step from the errors that end a run.
func failed(err error) bool {
	_, ok := errors.AsType[*steps.Failed](err)
	return ok
}

// run returns a text that depends on every value that the node has seen.
func (n *node) run(ctx context.Context, h host, name, input string) (string, error) {
	part := func(ctx context.Context, i int, input string) (string, error) {
		return n.parts[i%len(n.parts)].run(ctx, h, fmt.Sprint(name, ".", i), input)
	}
	switch n.op {
	case opStep, opFail, opFlaky:
		return h.step(ctx, n.op, name, input)
	case opSequence:
		return sequence(ctx, len(n.parts), part, input)
	case opLoop:
		return sequence(ctx, 1+len(input)%4, part, input)
	case opAll:
		return all(ctx, len(n.parts), part, input)
	case opRace:
		return race(ctx, len(n.parts), part, input)
	case opTry:
		value, err := part(ctx, 0, input)
		if failed(err) {
			value, err = part(ctx, 1, input+"caught")
		}
		_, cleanup := h.step(ctx, opStep, name+" finally", value)
		return value, cmp.Or(cleanup, err)
	case opFirst:
		var waits []wait
		for i, p := range n.parts {
			waits = append(waits, wait{p.op, fmt.Sprint(name, ".", i)})
		}
		value, err := h.first(ctx, waits...)
		return input + value, err
	default:
		value, err := h.first(ctx, wait{n.op, name})
		return input + value, err
	}
}

type branch func(ctx context.Context, i int, input string) (string, error)

func sequence(ctx context.Context, n int, part branch, value string) (_ string, err error) {
	for i := 0; i < n && err == nil; i++ {
		value, err = part(ctx, i, value)
	}
	return value, err
}

func all(ctx context.Context, n int, part branch, input string) (string, error) {
	values := make([]string, n)
	errs := make([]error, n)
	var group sync.WaitGroup
	for i := range n {
		group.Go(func() { values[i], errs[i] = part(ctx, i, "") })
	}
	group.Wait()
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil && !failed(err) }); i >= 0 {
		return "", errs[i]
	}
	return fmt.Sprint(input, values), cmp.Or(errs...)
}

func race(ctx context.Context, n int, part branch, input string) (value string, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var winner sync.Once
	var group sync.WaitGroup
	for i := range n {
		group.Go(func() {
			own, failure := part(ctx, i, input)
			winner.Do(func() { value, err = own, failure })
			cancel()
		})
	}
	group.Wait()
	return value, err
}

// outcome is what the two hosts must agree on.
type outcome struct {
	mu     sync.Mutex
	result string
	// effects has the inputs of all calls of each step's function.
	effects map[string][]string
}

// perform is the function of a step. It returns the number of the call.
func (o *outcome) perform(name, input string) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.effects[name] = append(o.effects[name], input)
	return len(o.effects[name])
}

func (o *outcome) finish(value string, err error) error {
	if f, ok := errors.AsType[*steps.Failed](err); ok {
		value = "failed at " + f.Step
		err = nil
	}
	if err == nil {
		o.result = "=" + value
	}
	return err
}
