package matching_test

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

func TestCancelPoll_endsAPollThatItOvertakes(t *testing.T) {
	for name, refused := range map[string]bool{"on its way to the partition": false, "that has to be submitted again": true} {
		t.Run(name, func(t *testing.T) {
			f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
			f.MakeQueue("q", 1)
			_, err := f.PollTasks(f.Ctx, matchingtest.PollRequest("q", 1, 0))
			require.NoError(t, err)
			r := f.Present(routing.Root("default", "q"))
			p := &matching.NewPoll(partition.Poll{Max: 1}).Poll
			p.Until = math.MaxInt64
			submit := func() error { return r.Submit(p, true) }

			err = f.EnterPoll("p", r, p, func() error {
				_, err := f.Engine.CancelPoll(f.Ctx, &v1.CancelPollRequest{PollId: "p"})
				require.NoError(t, err)
				if refused {
					return background.ErrUnloaded
				}
				return submit()
			})
			if refused {
				require.ErrorIs(t, err, background.ErrUnloaded)
				err = f.EnterPoll("p", r, p, submit)
			}
			require.NoError(t, err)
			require.NoError(t, runner.Wait(f.Ctx, p))
		})
	}
}
