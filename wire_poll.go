package switchyard

import (
	"time"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/transport"
)

// pollResponse is a PollTasksResponse. Its jobs share one copy of the message's
// bytes if that is small; a larger message is copied job by job, so that a slow
// job does not keep the payloads of others in memory.
type pollResponse struct {
	jobs []Job
	// left is, for each job, what was left of the lease when the server
	// answered.
	left []time.Duration
	// now is the clock to use when the server does not tell its own.
	now   func() time.Time
	route *transport.Route
	// completed is the answer to so many piggybacked completions, if there is one.
	piggybacked int
	completed   *itemsResponse
	// abandon says that tasks may have been lost between nodes.
	abandon bool
}

// Poll responses up to this size are kept as one piece.
const wholePollBytes = 256 << 10

func (r *pollResponse) decodeWire(data []byte) error {
	whole := len(data) <= wholePollBytes
	if whole {
		data = append([]byte(nil), data...)
	}
	n := 0
	var serverTime time.Time
	err := eachField(data, func(field protowire.Number, value uint64, bytes []byte) (err error) {
		switch field {
		case 1:
			n++
		case 2:
			serverTime, err = decodeTime(bytes)
		case 3:
			if items := (&itemsResponse{want: r.piggybacked}); items.decodeWire(bytes) == nil {
				r.completed = items
			}
		case 4:
			r.route.Learn(bytes)
		case 5:
			r.abandon = value != 0
		}
		return err
	})
	if err != nil || n == 0 {
		return err
	}
	if serverTime.IsZero() {
		serverTime = r.now()
	}
	r.jobs, r.left = make([]Job, 0, n), make([]time.Duration, 0, n)
	return eachItem(data, 1, func(item []byte) error {
		if !whole {
			item = append([]byte(nil), item...)
		}
		r.jobs = append(r.jobs, Job{})
		deadline, err := r.jobs[len(r.jobs)-1].decode(item)
		r.left = append(r.left, deadline.Sub(serverTime))
		return err
	})
}

// decode fills j from a LeasedTask. j keeps parts of data.
func (j *Job) decode(data []byte) (leaseDeadline time.Time, err error) {
	// The numbers are those of LeasedTask in task.proto.
	err = eachField(data, func(field protowire.Number, value uint64, bytes []byte) (err error) {
		switch field {
		case 1:
			j.ID = text(bytes)
		case 2:
			j.Kind = text(bytes)
		case 3:
			j.Payload = bytes[:len(bytes):len(bytes)]
		case 4:
			if j.Headers == nil {
				j.Headers = make(map[string]string)
			}
			var name, content string
			err = eachField(bytes, func(field protowire.Number, _ uint64, bytes []byte) error {
				switch field {
				case 1:
					name = text(bytes)
				case 2:
					content = text(bytes)
				}
				return nil
			})
			j.Headers[name] = content
		case 5:
			j.Attempt = int(int32(value))
		case 6:
			j.MaxAttempts = int(int32(value))
		case 7:
			j.AddedAt, err = decodeTime(bytes)
		case 8:
			leaseDeadline, err = decodeTime(bytes)
		case 9:
			j.token = bytes[:len(bytes):len(bytes)]
		case 10:
			j.LastError = text(bytes)
		case 11:
			j.Priority = int(int32(value))
		case 12:
			j.FairnessKey = text(bytes)
		case 13:
			j.Format = Format(value)
		case 14:
			j.Key = text(bytes)
		case 15:
			j.Sequence = value
		case 16:
			var limit time.Time // A Duration has the fields of a Timestamp.
			limit, err = decodeTime(bytes)
			j.Timeout = limit.Sub(time.Unix(0, 0))
		case 17:
			var checkpoint v1.Value
			err = proto.Unmarshal(bytes, &checkpoint)
			j.extras().checkpoint = valueOf(&checkpoint)
		case 18:
			var ref v1.TaskRef
			err = proto.Unmarshal(bytes, &ref)
			j.extras().after = append(j.extras().after, TaskRef{ID: ref.GetId(), Queue: ref.GetQueue(), Key: ref.GetKey()})
		case 20:
			j.suspect = value != 0
		case 21:
			j.alone = value != 0
		case 22:
			j.afterIncomplete = value != 0
		case 23:
			j.journal = &v1.Journal{}
			err = proto.Unmarshal(bytes, j.journal)
		}
		return err
	})
	return leaseDeadline, err
}

// text is data as a string, without a copy: nothing writes to strings' part of a
// message.
func text(data []byte) string {
	if len(data) == 0 {
		return ""
	}
	return unsafe.String(&data[0], len(data))
}

func decodeTime(data []byte) (time.Time, error) {
	var at span
	err := eachField(data, func(field protowire.Number, value uint64, _ []byte) error {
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
