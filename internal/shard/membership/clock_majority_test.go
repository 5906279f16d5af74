package membership

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// keptTime plays a node that acts. Its fields say how far clocks are ahead of the true time.
type keptTime struct {
	timeKeeper
	inUse time.Duration
	now   time.Time
	// strayed is the furthest that the time in use has been from the true one.
	strayed time.Duration
}

func (k *keptTime) run(d, own time.Duration, others ...time.Duration) {
	for end := k.now.Add(d); k.now.Before(end); k.now = k.now.Add(clockEvery) {
		var differences []time.Duration
		for _, other := range others {
			differences = append(differences, own-other)
		}
		if k.observe(own-k.inUse, differences, true, k.now) {
			k.inUse = own - k.chosen.ahead
		}
		k.strayed = max(k.strayed, k.inUse.Abs())
	}
}

func TestTimeKeeper_usesTheTimeOfTheMajority(t *testing.T) {
	const h = time.Hour
	for name, c := range map[string]struct {
		own     time.Duration
		others  []time.Duration
		verdict ClockVerdict
		inUse   time.Duration
	}{
		"all are right":              {0, []time.Duration{0, 0}, ClockAgrees, 0},
		"its own is a little off":    {3 * time.Second, []time.Duration{0, 0}, ClockAgrees, 3 * time.Second},
		"its own is ahead":           {h, []time.Duration{0, 0}, ClockWrong, 0},
		"its own is behind":          {-h, []time.Duration{0, 0}, ClockWrong, 0},
		"another is ahead":           {0, []time.Duration{0, h}, ClockAgrees, 0},
		"all are set":                {h, []time.Duration{h, h}, ClockAgrees, h},
		"both others are set":        {0, []time.Duration{h, h}, ClockWrong, h},
		"two of five are set":        {h, []time.Duration{h, 0, 0, 0}, ClockWrong, 0},
		"its own of two is set":      {h, []time.Duration{0}, ClockDisputed, 0},
		"the other of two is set":    {0, []time.Duration{h}, ClockDisputed, 0},
		"all are set differently":    {h, []time.Duration{2 * h, -h}, ClockDisputed, h},
		"a node that is alone is so": {h, nil, ClockAgrees, h},
	} {
		t.Run(name, func(t *testing.T) {
			k := keptTime{now: time.Unix(1, 0)}
			k.run(time.Minute, c.own, c.others...)
			require.Equal(t, c.verdict, k.chosen.verdict)
			require.Equal(t, c.inUse, k.inUse)
			require.Equal(t, c.inUse.Abs(), k.strayed)

			k.run(time.Minute, 0, make([]time.Duration, len(c.others))...)
			require.Equal(t, timeChoice{}, k.chosen, "once all are right")
		})
	}
}

func TestTimeKeeper_ignoresTimesThatAreBrieflyOutOfDate(t *testing.T) {
	k := keptTime{now: time.Unix(1, 0)}
	for range 5 {
		k.run(time.Second, 0, -time.Minute, -time.Minute)
		require.Equal(t, ClockAgrees, k.chosen.verdict)
		k.run(time.Second, 0, 0, 0)
	}
	require.Zero(t, k.strayed)
}

func TestTimeKeeper_doesNotReturnToAWrongClockWhenTheOthersGo(t *testing.T) {
	k := keptTime{now: time.Unix(1, 0)}
	k.run(time.Minute, time.Hour, 0, 0)
	k.run(time.Minute, time.Hour)
	require.Equal(t, ClockDisputed, k.chosen.verdict)
	k.run(time.Minute, 0)
	require.Equal(t, ClockAgrees, k.chosen.verdict)
	require.Zero(t, k.strayed)
}

func TestTimeKeeper_staysWithTheMajorityWhileItsClockIsAtTheLimit(t *testing.T) {
	k := keptTime{now: time.Unix(1, 0)}
	k.run(time.Minute, MaxClockError+time.Millisecond, 0, 0)
	k.run(time.Minute, MaxClockError-time.Millisecond, 0, 0)
	require.Equal(t, ClockWrong, k.chosen.verdict)
	require.Zero(t, k.strayed)
}
