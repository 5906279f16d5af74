package allowance

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHolder_repeatsAFailedQuestionOnceTheRootHasLoaded(t *testing.T) {
	refusal := errors.New("the root is not loaded")
	for name, overtakes := range map[string]bool{"the refusal comes first": false, "the news comes first": true} {
		t.Run(name, func(t *testing.T) {
			const now = 1
			h := NewHolder(Report{}, 10)
			asks := func() bool {
				_, ok := h.Next(now, 1, false)
				return ok
			}
			require.True(t, asks())
			if overtakes {
				h.Retry()
			}
			h.Answered(now, Answer{}, refusal)
			if !overtakes {
				h.Retry()
			}
			require.True(t, asks())

			h.Answered(now, Answer{}, refusal)
			require.False(t, asks(), "a later failure is followed by a pause")
		})
	}
}
