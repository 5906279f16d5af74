package polling

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
)

func TestPollWait_staysBelowTheTimeoutOfAProxy(t *testing.T) {
	const s = time.Second
	cut := status.Error(codes.Unavailable, "504")
	refused := reason.New(codes.Unavailable, reason.ShuttingDown, nil, "")
	type poll struct {
		took time.Duration
		err  error
	}
	for name, c := range map[string]struct {
		polls []poll
		want  time.Duration
	}{
		"one cut":                     {[]poll{{14 * s, cut}}, 20 * s},
		"a timeout":                   {[]poll{{15 * s, cut}, {14 * s, cut}}, 7 * s},
		"with tasks in between":       {[]poll{{14 * s, cut}, {s, nil}, {14 * s, cut}, {7 * s, nil}}, 7 * s},
		"two crashes":                 {[]poll{{14 * s, cut}, {3 * s, cut}}, 20 * s},
		"a full poll in between":      {[]poll{{14 * s, cut}, {20 * s, nil}, {14 * s, cut}}, 20 * s},
		"refusals of a proxy":         {[]poll{{s / 10, cut}, {s / 10, cut}}, 20 * s},
		"answers of the server":       {[]poll{{14 * s, refused}, {14 * s, refused}}, 20 * s},
		"no connection at all":        {[]poll{{30 * s, cut}, {30 * s, cut}}, 20 * s},
		"much later":                  {[]poll{{14 * s, cut}, {14 * s, cut}, {shortWaitFor, refused}}, 20 * s},
		"the timeout is still there":  {[]poll{{14 * s, cut}, {14 * s, cut}, {shortWaitFor, refused}, {14 * s, cut}}, 7 * s},
		"the timeout has been halved": {[]poll{{14 * s, cut}, {14 * s, cut}, {6 * s, cut}}, 3 * s},
	} {
		waits := Wait{Wanted: 20 * s}
		now := time.Unix(0, 0)
		for _, p := range c.polls {
			waits.Polled(now, now.Add(p.took), p.err)
			now = now.Add(p.took)
		}
		require.Equal(t, c.want, waits.Next(now), name)
	}
}
