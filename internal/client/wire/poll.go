package wire

import (
	"time"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/transport"
)

// PollResponse is a PollTasksResponse. Its tasks share one copy of the message's bytes if that is small. A larger message is
// copied task by task, so that a slow task does not keep the payloads of others in memory.
type PollResponse struct {
	// Route gets the hint, if there is one.
	Route *transport.Route
	// Piggybacked is the number of completions in the request, and Completed the answer to them, if there is one.
	Piggybacked int
	Completed   *ItemsResponse
	// Abandon says that tasks may have been lost between nodes.
	Abandon bool
}

// Receiver takes the tasks of a poll.
type Receiver interface {
	// Expect is called first, unless there are none.
	Expect(tasks int)
	// Receive takes the next one. left is what was left of its lease when the server answered.
	Receive(task LeasedTask, left time.Duration)
}

// LeasedTask is v1.LeasedTask.
type LeasedTask struct {
	ID, Kind, LastError, FairnessKey, Key string
	Payload, Token                        []byte
	Headers                               map[string]string
	Attempt, MaxAttempts, Priority        int
	AddedAt                               time.Time
	Format                                v1.PayloadFormat
	Sequence                              uint64
	Timeout                               time.Duration
	// Age is the time since AddedAt, by the server's clock.
	Age                             time.Duration
	Checkpoint                      *v1.Value
	After                           []*v1.TaskRef
	Journal                         *v1.Journal
	Suspect, Alone, AfterIncomplete bool
	// Batch is 0 unless the server has put the task into one.
	Batch int32
}

// WholePollBytes is the size up to which a response is kept as one piece.
const WholePollBytes = 256 << 10

// Decode is for the method DecodeWire of a receiver.
func (r *PollResponse) Decode(data []byte, to Receiver) error {
	whole := len(data) <= WholePollBytes
	if whole {
		data = append([]byte(nil), data...)
	}
	n := 0
	var serverTime time.Time
	err := EachField(data, func(field protowire.Number, value uint64, bytes []byte) (err error) {
		switch field {
		case 1:
			n++
		case 2:
			serverTime, err = decodeTime(bytes)
		case 3:
			if items := (&ItemsResponse{Want: r.Piggybacked}); items.DecodeWire(bytes) == nil {
				r.Completed = items
			}
		case 4:
			r.Route.Learn(bytes)
		case 5:
			r.Abandon = value != 0
		}
		return err
	})
	if err != nil || n == 0 {
		return err
	}
	if serverTime.IsZero() {
		serverTime = time.Now()
	}
	to.Expect(n)
	return eachItem(data, 1, func(item []byte) error {
		if !whole {
			item = append([]byte(nil), item...)
		}
		var task LeasedTask
		deadline, err := task.decode(item)
		if err == nil {
			task.Age = serverTime.Sub(task.AddedAt)
			to.Receive(task, deadline.Sub(serverTime))
		}
		return err
	})
}

// decode keeps parts of data.
func (t *LeasedTask) decode(data []byte) (leaseDeadline time.Time, err error) {
	// The numbers are those of LeasedTask in task.proto.
	err = EachField(data, func(field protowire.Number, value uint64, bytes []byte) (err error) {
		switch field {
		case 1:
			t.ID = Text(bytes)
		case 2:
			t.Kind = Text(bytes)
		case 3:
			t.Payload = bytes[:len(bytes):len(bytes)]
		case 4:
			if t.Headers == nil {
				t.Headers = make(map[string]string)
			}
			var name, content string
			err = EachField(bytes, func(field protowire.Number, _ uint64, bytes []byte) error {
				switch field {
				case 1:
					name = Text(bytes)
				case 2:
					content = Text(bytes)
				}
				return nil
			})
			t.Headers[name] = content
		case 5:
			t.Attempt = int(int32(value))
		case 6:
			t.MaxAttempts = int(int32(value))
		case 7:
			t.AddedAt, err = decodeTime(bytes)
		case 8:
			leaseDeadline, err = decodeTime(bytes)
		case 9:
			t.Token = bytes[:len(bytes):len(bytes)]
		case 10:
			t.LastError = Text(bytes)
		case 11:
			t.Priority = int(int32(value))
		case 12:
			t.FairnessKey = Text(bytes)
		case 13:
			t.Format = v1.PayloadFormat(value)
		case 14:
			t.Key = Text(bytes)
		case 15:
			t.Sequence = value
		case 16:
			var limit time.Time // A Duration has the fields of a Timestamp.
			limit, err = decodeTime(bytes)
			t.Timeout = limit.Sub(time.Unix(0, 0))
		case 17:
			t.Checkpoint = &v1.Value{}
			err = proto.Unmarshal(bytes, t.Checkpoint)
		case 18:
			ref := &v1.TaskRef{}
			err = proto.Unmarshal(bytes, ref)
			t.After = append(t.After, ref)
		case 20:
			t.Suspect = value != 0
		case 21:
			t.Alone = value != 0
		case 22:
			t.AfterIncomplete = value != 0
		case 23:
			t.Journal = &v1.Journal{}
			err = proto.Unmarshal(bytes, t.Journal)
		case 24:
			t.Batch = int32(value)
		}
		return err
	})
	return leaseDeadline, err
}

// Text is data as a string, without a copy: nothing writes to strings' part of a
// message.
func Text(data []byte) string {
	if len(data) == 0 {
		return ""
	}
	return unsafe.String(&data[0], len(data))
}

func decodeTime(data []byte) (time.Time, error) {
	var at Span
	err := EachField(data, func(field protowire.Number, value uint64, _ []byte) error {
		switch field {
		case 1:
			at.seconds = int64(value)
		case 2:
			at.nanos = int64(int32(value))
		}
		return nil
	})
	return time.Unix(at.seconds, at.nanos), err
}
