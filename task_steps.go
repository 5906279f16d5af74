package switchyard

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// StepService returns the generated client of the step service, which can also
// list the steps of a task. Handlers use package steps.
func (c *Client) StepService() v1.StepServiceClient { return c.steps }

// encodeSent encodes the value of a signal or a message.
func (c *Client) encodeSent(ctx context.Context, feature string, task TaskRef, role api.ValueRole, name string, value any, encode valuecodec.EncodeFunc) (_ Value, err error) {
	what := string(role)
	encoded, ok := value.(Value)
	if !ok {
		if encoded, err = JSONValue(value); err != nil {
			return Value{}, fmt.Errorf("encode %s %q: %w", what, name, err)
		}
	}
	if err := c.rpc.Require(ctx, feature, what+"s"); err != nil {
		return Value{}, err
	}
	encoded, err = c.encodeFor(ctx, task, role, encoded, encode)
	if err != nil {
		return Value{}, err
	}
	if size := len(encoded.Data); size > c.rpc.RequestRoom(c.rpc.PeekFacts()) {
		return Value{}, reason.New(codes.InvalidArgument, reason.InvalidStep, nil, "%s %q: its value has %d bytes, more than fit into a request; "+envelope.OffloadAdvice, what, name, size)
	}
	return encoded, nil
}

// SendOptions are the settings of SendWith.
type SendOptions struct {
	// ID makes it safe to repeat the call: a message with the name and the ID of one
	// of the task's last 10,000 has no effect. By default it is random.
	ID string
}

// Sent is what has become of a message.
type Sent struct {
	// State is that of the task before the message. A dead task keeps it for its redrive.
	State TaskState
	// AlreadySent says that the task had got the ID before, and Received that a wait has consumed the message.
	AlreadySent, Received bool
	// Unread is the number of the task's unread messages.
	Unread int
}

// Send sends a task a message, whose value is encoded like that of a signal.
// Messages queue up, and each steps.NextMessage consumes one. If the task has
// ended, the error says how. See also ErrTooManyMessages and ErrTaskFinishing.
func (c *Client) Send(ctx context.Context, task TaskRef, name string, value any) (Sent, error) {
	return c.SendWith(ctx, task, name, value, SendOptions{})
}

// SendWith is like Send, with options.
func (c *Client) SendWith(ctx context.Context, task TaskRef, name string, value any, opts SendOptions) (Sent, error) {
	encoded, err := c.encodeSent(ctx, rpc.FeatureMessages, task, api.RoleMessage, name, value, c.opts.codecs.Encode)
	if err != nil {
		return Sent{}, err
	}
	request := &v1.SendMessageRequest{
		Namespace: c.opts.namespace, Queue: task.Queue, Id: task.ID, Key: task.Key, Name: name, Value: encoded.proto(), MessageId: cmp.Or(opts.ID, NewID()),
	}
	response := &v1.SendMessageResponse{}
	err = c.rpc.Do(ctx, "send a message to task", task.ID, func(ctx context.Context, _ bool) error {
		return c.rpc.Hot.Invoke(ctx, v1.StepService_SendMessage_FullMethodName, request, response)
	})
	if err != nil {
		return Sent{}, err
	}
	return Sent{State: taskStateOf(response.State), AlreadySent: response.AlreadySent && opts.ID != "", Received: response.Received, Unread: int(response.Unread)}, nil
}

// RedriveFromStep redrives a dead, retrying or suspended task. The named step and all later ones run
// again, with new keys.
func (c *Client) RedriveFromStep(ctx context.Context, task TaskRef, step string) error {
	if err := c.rpc.Require(ctx, rpc.FeatureSteps, "RedriveFromStep"); err != nil {
		return err
	}
	request := &v1.RedriveFromStepRequest{Namespace: c.opts.namespace, Queue: task.Queue, Id: task.ID, Key: task.Key, Step: step}
	var unsure error // A second try could discard what the task has done since the first.
	err := c.rpc.Do(ctx, "redrive task", task.ID, func(ctx context.Context, _ bool) error {
		response, err := c.steps.RedriveFromStep(ctx, request)
		for _, warning := range response.GetWarnings() {
			c.opts.logger.WarnContext(ctx, "a redrive affects signals", "queue", task.Queue, "id", task.ID, "warning", warning)
		}
		if errclass.Transient(err) && !errclass.RefusedForNow(err) {
			unsure = rpc.CallError(ctx, "redrive task", task.ID, err)
			err = nil
		}
		return err
	})
	return cmp.Or(err, unsure)
}

// LogLine is a line of a task's log.
type LogLine struct {
	// Number is the cursor behind the line.
	Number            int64
	Time              time.Time
	Attempt           int
	Level, Step, Text string
	// Dropped is set for a line that only says that so many are missing.
	Dropped int64
	// Run rises with each start of the handler, and StepAttempt with each of a step's own
	// attempts. If either changes between two lines of a step, its function has started again.
	Run, StepAttempt int
	// ValueErr says why an encoded line cannot be decoded. Text is then a label, such as
	// `(encrypted with key "k1")`.
	ValueErr error
}

// logWait is how long one request of FollowLog waits.
const logWait = 20 * time.Second

// Log returns the lines of a task's log that follow a cursor. The cursor 0 is the
// start, and -n stands for the last n lines. It needs the right to payloads.
func (c *Client) Log(ctx context.Context, task TaskRef, cursor int64) iter.Seq2[LogLine, error] {
	return c.readLog(ctx, task, cursor, 0)
}

// FollowLog is like Log, but waits for further lines until the task has ended or is dead.
func (c *Client) FollowLog(ctx context.Context, task TaskRef, cursor int64) iter.Seq2[LogLine, error] {
	return c.readLog(ctx, task, cursor, logWait)
}

func (c *Client) readLog(ctx context.Context, task TaskRef, cursor int64, wait time.Duration) iter.Seq2[LogLine, error] {
	return func(yield func(LogLine, error) bool) {
		request := &v1.ReadLogRequest{Namespace: c.opts.namespace, Queue: task.Queue, Id: task.ID, Key: task.Key, Cursor: cursor, Wait: wire.Duration(wait)}
		for {
			page, err := c.logPage(ctx, request)
			if err != nil {
				yield(LogLine{}, err)
				return
			}
			for _, line := range linesOf(page) {
				line.Text, line.ValueErr = c.opts.codecs.DecodeLine(ctx, line.Text)
				if !yield(line, nil) {
					return
				}
			}
			request.Cursor = page.GetCursor()
			if page.GetDone() || (wait == 0 && !page.GetMore()) {
				return
			}
		}
	}
}

func (c *Client) logPage(ctx context.Context, request *v1.ReadLogRequest) (page *v1.ReadLogResponse, err error) {
	if err := c.rpc.Require(ctx, rpc.FeatureSteps, "logs"); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, request.Wait.AsDuration()+c.opts.timeout)
	defer cancel()
	err = c.rpc.Do(ctx, "read the log of task", request.Id, func(ctx context.Context, _ bool) (err error) {
		page, err = c.steps.ReadLog(ctx, request)
		return err
	})
	return page, err
}

func linesOf(page *v1.ReadLogResponse) (lines []LogLine) {
	last := page.GetCursor() - page.GetDropped() - int64(len(page.GetLines()))
	skipTo := func(number int64) {
		if n := number - last; n > 0 {
			lines = append(lines, LogLine{Number: number, Level: "warn", Text: fmt.Sprint("lines dropped: ", n), Dropped: n})
		}
	}
	for _, l := range page.GetLines() {
		skipTo(l.GetNumber() - 1)
		last = l.GetNumber()
		lines = append(lines, LogLine{Number: last, Time: timeOf(l.GetTime()), Attempt: int(l.GetAttempt()), Level: l.GetLevel(), Step: l.GetStep(), Text: l.GetText(),
			Run: int(l.GetRun()), StepAttempt: int(l.GetStepAttempt())})
	}
	skipTo(page.GetCursor())
	return lines
}
