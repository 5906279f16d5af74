package partition_test

import (
	"math"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func (s *script) reschedule(r *partitiontest.Runner, name string, in time.Duration) {
	r.Find(func(v rows.View, look uint64) partition.AnyRequest {
		f, _, err := rows.FindTask(v, r.UID, s.ids[name])
		require.NoError(s.t, err)
		return &partition.Reschedule{Look: look, Task: f, At: r.Wall() + int64(in)}
	}, func() { s.say("%s is rescheduled", name) })
}

// diedOfExpiry counts the dead tasks that their last worker can still complete.
func diedOfExpiry(r *partitiontest.Runner) (n int64) {
	dead := r.Select(rows.Sources{Dead: true}, math.MaxInt)
	for _, d := range dead {
		if strings.HasPrefix(d.LastError, "lease ran out") {
			n++
		}
	}
	return n
}
