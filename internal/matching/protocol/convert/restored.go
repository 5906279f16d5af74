package convert

import (
	"maps"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Restored returns a task of a backup as its queue gets it again, with the message that carries it. The spec is nil if its time to
// live is over. ttl is that of the queue.
func Restored(t *v1.RestoredTask, now int64, ttl time.Duration) (s *v1.TaskSpec, m rows.Message, err error) {
	var f rows.Found
	b := &f.Body
	if err := b.Decode(t.GetBody()); err != nil {
		return nil, m, err
	}
	f.Constraints, f.AddedAt = b.Constraints, b.AddedAt
	s = MovedSpec(&f, "", false)
	m = rows.Message{Kind: rows.MessageMove, ID: b.ID}
	// It comes from no other queue, and a dead letter stays one.
	clear(s.Headers)
	maps.Copy(s.Headers, headerMap(b.Headers))
	noteParentsLost(s.Headers, b)
	if death, letter := b.Letter(); letter {
		m.Cause = death.Cause
	}
	start := max(Start(t.GetRunAt(), nil, now), now)
	s.RunAt = t.GetRunAt()
	switch {
	case b.ExpiresAt != 0 && !t.GetStarted():
		if b.ExpiresAt <= start {
			return nil, m, nil
		}
		s.TimeToLive = durationpb.New(time.Duration(b.ExpiresAt - now))
	case ttl > 0:
		s.TimeToLive = durationpb.New(time.Duration(start-now) + ttl)
	}
	if t.GetDead() {
		m.Kind = rows.MessageReturn
		s.Headers[api.HeaderAttempts] = strconv.Itoa(int(t.GetAttempts()))
		s.Headers[api.HeaderLastError] = t.GetError()
		// The cause marks the death as one that its failure handler has heard of.
		death, _ := rows.DecodeDeath(func(name string) string { return s.Headers[name] }, m.Cause)
		m.Cause = death.Cause
	} else if b.Constraints.GetUnique() != "" {
		noteUnique(s.Headers, &f)
		ReturnUnique(s)
	}
	m.Body, err = proto.Marshal(s)
	return s, m, err
}
