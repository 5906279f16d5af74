//go:build linux

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// exerciser makes the calls of one exercise, each through a random node. Requests and expected answers are the members of JSON objects.
// After the first error it calls nothing more and returns empty answers, so an exercise needs no error handling.
type exerciser struct {
	run   *run
	nodes []*node
	// namespace and queue go into each request that has such fields.
	namespace, queue string
	// err is shared with the exercise's other queues.
	err *error
	// others are those queues.
	others []*exerciser
}

func newExerciser(r *run, nodes []*node, queue string) *exerciser {
	return &exerciser{run: r, nodes: nodes, namespace: "default", queue: queue, err: new(error)}
}

// otherQueue creates a further queue for the same exercise.
func (x *exerciser) otherQueue(name string) *exerciser {
	other := *x
	other.queue += "-" + name
	other.create("")
	x.others = append(x.others, &other)
	return &other
}

// deleteQueues spares each later master the loading of the exercise's queues.
func (x *exerciser) deleteQueues() {
	for _, q := range append([]*exerciser{x}, x.others...) {
		_, _, err := q.try("QueueService/DeleteQueue", `"force":true`)
		if status.Code(err) != codes.NotFound {
			x.note("deleting "+q.queue, err)
		}
	}
}

func (x *exerciser) failed() bool { return *x.err != nil }

// note keeps the first error.
func (x *exerciser) note(what string, err error) {
	if err != nil && !x.failed() {
		*x.err = fmt.Errorf("%s: %w", what, err)
	}
}

// eventually waits until a condition holds, or the exercise has failed.
func (x *exerciser) eventually(what string, ok func() error) {
	x.note(what, x.run.eventually(waitLimit, func() error {
		if x.failed() {
			return nil
		}
		return ok()
	}))
}

// call makes a call that must succeed. The method has the form "TaskService/AddTasks".
func (x *exerciser) call(method, format string, args ...any) proto.Message {
	answer, _, err := x.try(method, fmt.Sprintf(format, args...))
	x.note(method, err)
	return answer
}

// change makes a call that the server accepts only once. If it had to be repeated, an earlier try may have taken effect, so a refusal
// is left for the exercise's checks to judge.
func (x *exerciser) change(method, format string, args ...any) {
	_, repeated, err := x.try(method, fmt.Sprintf(format, args...))
	if !repeated || reason.Of(err) == reason.FeatureNotEnabled {
		x.note(method, err)
	}
}

// refused makes a call that must fail for a certain reason.
func (x *exerciser) refused(why, method, format string, args ...any) {
	_, _, err := x.try(method, fmt.Sprintf(format, args...))
	if reason.Of(err) != why {
		x.note(method, fmt.Errorf("want %s, got the error %v", why, err))
	}
}

// expect compares an answer with the fields that it must have; see match.
func (x *exerciser) expect(answer proto.Message, format string, args ...any) {
	x.note(string(proto.MessageName(answer).Name()), match(answer, fmt.Sprintf(format, args...)))
}

// await repeats a call until its answer has some fields.
func (x *exerciser) await(method, request, want string) {
	x.eventually(method, func() error { return match(x.call(method, "%s", request), want) })
}

// command runs the command line of this version until it succeeds.
func (x *exerciser) command(args ...string) {
	x.eventually(args[0], func() error {
		_, err := x.run.switchyard(x.run.ctx, x.anyNode(), args...)
		return err
	})
}

func (x *exerciser) anyNode() *node { return x.nodes[rand.IntN(len(x.nodes))] }

// try repeats a call until its outcome is known, since a busy machine can cause an election at any time.
func (x *exerciser) try(method, fields string) (answer proto.Message, repeated bool, err error) {
	_, name, _ := strings.Cut(method, "/")
	request := newMessage(name + "Request")
	answer = newMessage(name + "Response")
	x.note(method, protojson.Unmarshal([]byte("{"+fields+"}"), request))
	setIfPresent(request, "namespace", x.namespace)
	setIfPresent(request, "queue", x.queue)

	x.eventually(method, func() error {
		err = x.invoke(method, request, answer)
		switch status.Code(err) {
		case codes.Unavailable, codes.DeadlineExceeded, codes.Aborted:
			repeated = true
			return err
		}
		if reason.Of(err) == reason.Overloaded {
			return err
		}
		return nil
	})
	return answer, repeated, err
}

// invoke sends a request once. The error of an item counts as that of the call.
func (x *exerciser) invoke(method string, request, answer proto.Message) error {
	ctx, cancel := context.WithTimeout(x.run.ctx, operatorTime)
	defer cancel()
	// The operators' address has all services.
	if err := x.anyNode().admin.Invoke(ctx, "/switchyard.v1."+method, request, answer); err != nil {
		return err
	}
	field := answer.ProtoReflect().Descriptor().Fields().ByName("results")
	if field == nil {
		return nil
	}
	results := answer.ProtoReflect().Get(field).List()
	for i := range results.Len() {
		item := results.Get(i).Message().Interface().(interface{ GetError() *v1.ItemError })
		if item.GetError() != nil {
			return reason.FromItem(item.GetError())
		}
	}
	return nil
}

// newMessage panics if an exercise has misspelled a method.
func newMessage(name string) proto.Message {
	t, err := protoregistry.GlobalTypes.FindMessageByName(protoreflect.FullName("switchyard.v1." + name))
	if err != nil {
		panic(fmt.Sprintf("message %s: %v", name, err))
	}
	return t.New().Interface()
}

func setIfPresent(m proto.Message, name protoreflect.Name, value string) {
	if field := m.ProtoReflect().Descriptor().Fields().ByName(name); field != nil {
		m.ProtoReflect().Set(field, protoreflect.ValueOfString(value))
	}
}
