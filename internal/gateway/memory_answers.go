package gateway

import (
	"context"
	"net/http"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/net/budget"
)

// Polls, awaits and Call cannot reserve room for their responses in advance, because thousands of them wait. So a large response gets its
// room when it is known, and keeps it until it is encoded. From then on, the transport counts it.

const (
	// protoResponseCopies counts a response and its encoding.
	protoResponseCopies = 2
	// leasedTaskBytes is the encoded size of a task's id, token, times and numbers.
	leasedTaskBytes = 128
)

// answerBytes returns the approximate size of a response to a call that waits, and 0 for any other.
func answerBytes(resp any) (n int) {
	switch r := resp.(type) {
	case *v1.PollTasksResponse: // This is the hot path, so it avoids proto.Size.
		for _, t := range r.GetTasks() {
			n += leasedTaskBytes + len(t.GetPayload()) + len(t.GetKind()) + len(t.GetKey()) + len(t.GetFairnessKey()) + len(t.GetLastError())
			if n += len(t.GetCheckpoint().GetPayload()); t.GetJsonBytes() {
				n += len(t.GetPayload()) // It is in JSON twice.
			}
			if j := t.GetJournal(); j != nil {
				n += proto.Size(j)
			}
			for _, parent := range t.GetAfter() {
				n += proto.Size(parent)
			}
			for name, value := range t.GetHeaders() {
				n += len(name) + len(value)
			}
		}
	case *v1.PollCallsResponse, *v1.CallResponse, *v1.AwaitTasksResponse, *v1.AddAndAwaitResponse, *v1.RecordStepsResponse, *v1.ReadLogResponse, *v1.ReadStreamResponse:
		n = proto.Size(r.(proto.Message))
	}
	return n
}

// answer is a large response with the room to encode it.
type answer struct {
	message proto.Message
	room    budget.Reservation
	undo    func() // see frontend.UndoPoll
}

// admitAnswer holds n bytes for a response. If that of a poll does not fit, what the poll took goes back to the queue.
func admitAnswer(f *frontend.Frontend, account *budget.Account, req, resp any, n int) (*answer, error) {
	a := &answer{message: resp.(proto.Message), undo: f.UndoPoll(req, resp)}
	switch resp.(type) {
	case *v1.AwaitTasksResponse, *v1.RecordStepsResponse, *v1.ReadLogResponse, *v1.ReadStreamResponse:
		a.undo = func() {} // It has taken nothing, and can be repeated.
	}
	if a.undo == nil {
		// A worker has done the work, but OVERLOADED would promise that nothing has happened.
		account.Charge(&a.room, n)
		return a, nil
	}
	var err error
	if a.room, err = account.Respond(n); err != nil {
		a.release()
		a.undo()
		return nil, err
	}
	return a, nil
}

// release gives the room back. It empties the message, because callers still refer to it while they wait for the client or the store.
func (a *answer) release() {
	proto.Reset(a.message)
	a.room.Release()
}

// httpFrontend admits the answers of HTTP requests, as registrar.guard does for the other protocols.
type httpFrontend struct{ *frontend.Frontend }

func (f httpFrontend) PollTasks(ctx context.Context, req *v1.PollTasksRequest) (*v1.PollTasksResponse, error) {
	resp, err := f.Frontend.PollTasks(ctx, req)
	return resp, f.admit(ctx, req, resp, err)
}

func (f httpFrontend) PollCalls(ctx context.Context, req *v1.PollCallsRequest) (*v1.PollCallsResponse, error) {
	resp, err := f.Frontend.PollCalls(ctx, req)
	return resp, f.admit(ctx, req, resp, err)
}

func (f httpFrontend) Call(ctx context.Context, req *v1.CallRequest) (*v1.CallResponse, error) {
	resp, err := f.Frontend.Call(ctx, req)
	return resp, f.admit(ctx, req, resp, err)
}

func (f httpFrontend) AwaitTasks(ctx context.Context, req *v1.AwaitTasksRequest) (*v1.AwaitTasksResponse, error) {
	resp, err := f.Frontend.AwaitTasks(ctx, req)
	return resp, f.admit(ctx, req, resp, err)
}

func (f httpFrontend) AddAndAwait(ctx context.Context, req *v1.AddAndAwaitRequest) (*v1.AddAndAwaitResponse, error) {
	resp, err := f.Frontend.AddAndAwait(ctx, req)
	return resp, f.admit(ctx, req, resp, err)
}

func (f httpFrontend) RecordSteps(ctx context.Context, req *v1.RecordStepsRequest) (*v1.RecordStepsResponse, error) {
	resp, err := f.Frontend.RecordSteps(ctx, req)
	return resp, f.admit(ctx, req, resp, err)
}

func (f httpFrontend) ReadLog(ctx context.Context, req *v1.ReadLogRequest) (*v1.ReadLogResponse, error) {
	resp, err := f.Frontend.ReadLog(ctx, req)
	return resp, f.admit(ctx, req, resp, err)
}

func (f httpFrontend) ReadStream(ctx context.Context, req *v1.ReadStreamRequest) (*v1.ReadStreamResponse, error) {
	resp, err := f.Frontend.ReadStream(ctx, req)
	return resp, f.admit(ctx, req, resp, err)
}

func (f httpFrontend) admit(ctx context.Context, req, resp any, err error) error {
	if n, from := answerBytes(resp), OriginOf(ctx); err == nil && n > budget.Small && from != unknownOrigin {
		from.writer.answer, err = admitAnswer(f.Frontend, from.Account, req, resp, jsonResponseCopies*n)
	}
	return err
}

// answerWriter writes the response to an HTTP request, and undoes a poll whose answer cannot have arrived.
type answerWriter struct {
	http.ResponseWriter
	answer *answer // nil for most requests
	lost   bool
}

// encodedJSON is a response that needs no more encoding.
type encodedJSON []byte

// encodeAnswer encodes an answer before the gateway would, because the gateway's marshaler cannot tell that a client is gone.
func encodeAnswer(ctx context.Context, resp proto.Message) (any, error) {
	from := OriginOf(ctx)
	a := from.writer.answer
	if a == nil {
		return resp, nil
	}
	defer a.release()
	data, err := marshalLarge(from.Life, resp)
	from.writer.lost = err != nil
	return encodedJSON(data), err
}

// Write implements io.Writer. The gateway writes a response in one piece.
func (w *answerWriter) Write(p []byte) (int, error) {
	n, err := w.ResponseWriter.Write(p)
	// A client that lacks only the final newline may be working on the tasks.
	if err != nil && n < len(p)-1 {
		w.lost = true
	}
	return n, err
}

// finish prepares w for the next request of its connection.
func (w *answerWriter) finish() {
	if w.lost && w.answer != nil && w.answer.undo != nil {
		w.answer.undo()
	}
	*w = answerWriter{}
}
