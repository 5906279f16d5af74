package convert

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A task that leaves its queue takes its unique value along in a header. The value does not apply while the task is a dead
// letter, but does in any queue that it is redriven or moved to. The header has the flags of the value, the time of the first
// add, and the value, separated by spaces.

// noteUnique writes the header, if the task has a unique value.
func noteUnique(headers map[string]string, f *rows.Found) {
	if f.Constraints.GetUnique() != "" {
		flags := f.Constraints.Flags & (rows.FlagLatest | rows.FlagFirst)
		headers[api.HeaderOriginUnique] = fmt.Sprintf("%d %d %s", flags, cmp.Or(f.Constraints.Origin, f.AddedAt), f.Constraints.Unique)
	}
}

// originUnique reads the header. A producer may have written it, so it returns nil unless it makes sense.
func originUnique(headers map[string]string) (u *v1.Unique, addedAt int64) {
	parts := strings.SplitN(headers[api.HeaderOriginUnique], " ", 3)
	if len(parts) < 3 || parts[2] == "" || len(parts[2]) > rows.MaxKey {
		return nil, 0
	}
	flags, _ := strconv.ParseUint(parts[0], 10, 32)
	if addedAt, _ = strconv.ParseInt(parts[1], 10, 64); addedAt <= 0 {
		return nil, 0
	}
	u = &v1.Unique{Value: parts[2], UntilStarted: flags == 0}
	if rows.TaskFlags(flags) == rows.FlagLatest {
		u.Mode = v1.Unique_MODE_RUN_AGAIN
	}
	return u, addedAt
}

// ReturnUnique gives a task from MovedSpec its unique value again. That needs feature.Superseding.
func ReturnUnique(s *v1.TaskSpec) { s.Unique, _ = originUnique(s.Headers) }

// Returned completes the body of a task that ReturnUnique has prepared.
func Returned(b *rows.Body, s *v1.TaskSpec) {
	_, b.Constraints.Origin = originUnique(s.GetHeaders())
}

// ShowUnique moves the unique value of a dead letter from its header to the fields in which other tasks have it. It leaves
// other tasks, and nil, as they are.
func ShowUnique(t *v1.Task) {
	if u, _ := originUnique(t.GetHeaders()); u != nil && t.Unique == "" && t.Headers[api.HeaderDeadLetter] == "true" {
		t.Unique, t.UniqueReplaces = u.Value, u.Mode == v1.Unique_MODE_RUN_AGAIN
		delete(t.Headers, api.HeaderOriginUnique)
	}
}
