package election

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	healthy    = Condition{}
	marginal   = Condition{Health: Marginal}
	wrongClock = Condition{Health: Unhealthy}
	lowOnSpace = Condition{Health: Unhealthy, Lacks: 1}
	fullDisk   = Condition{Health: Unhealthy, Lacks: 1, Full: true}
)

// surveyOf returns a group whose members are called a, b and so on, and can all call each other.
func surveyOf(conditions ...Condition) (s Survey) {
	for i, c := range conditions {
		id := string(rune('a' + i))
		s.Members = append(s.Members, Member{ID: id, Voter: true, Condition: c})
		s.Reports = append(s.Reports, Report{From: id})
	}
	return s
}

func TestSuccessor_isChosenByHealthOnlyIfItHelps(t *testing.T) {
	for name, c := range map[string]struct {
		members   []Condition
		successor string
	}{
		"all are healthy":                {[]Condition{healthy, healthy, healthy}, ""},
		"the master is only marginal":    {[]Condition{marginal, healthy, healthy}, ""},
		"the master is low on space":     {[]Condition{lowOnSpace, marginal, healthy}, "c"},
		"its clock is wrong":             {[]Condition{wrongClock, lowOnSpace, healthy}, "c"},
		"equal disks fill together":      {[]Condition{lowOnSpace, marginal, marginal}, ""},
		"a majority is low on space":     {[]Condition{lowOnSpace, lowOnSpace, healthy}, ""},
		"nobody is healthy":              {[]Condition{lowOnSpace, wrongClock, wrongClock}, ""},
		"any room is better than none":   {[]Condition{fullDisk, lowOnSpace, lowOnSpace}, "b"},
		"and more room is better still":  {[]Condition{fullDisk, lowOnSpace, healthy}, "c"},
		"a majority is full":             {[]Condition{fullDisk, fullDisk, healthy}, ""},
		"the other of two has room":      {[]Condition{fullDisk, healthy}, ""},
		"two of five are full":           {[]Condition{fullDisk, fullDisk, marginal, healthy, marginal}, "d"},
		"a replica is in trouble, alone": {[]Condition{healthy, fullDisk, healthy}, ""},
	} {
		successor, _ := surveyOf(c.members...).Successor("a")
		require.Equal(t, c.successor, successor, name)
	}
}

func TestSuccessor_needsLinksMoreThanHealth(t *testing.T) {
	s := surveyOf(lowOnSpace, healthy, healthy)
	s.Reports[1].Missed = []string{"c"}
	require.False(t, s.Outdone("a"))
	successor, _ := s.Successor("b")
	require.Equal(t, "a", successor)
}

func TestMastership_neverMovesInACircleWhateverTheConditions(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	all := []Condition{healthy, marginal, wrongClock, lowOnSpace, fullDisk}
	for range 5000 {
		conditions := make([]Condition, 2+r.IntN(4))
		for i := range conditions {
			conditions[i] = all[r.IntN(len(all))]
		}
		s := surveyOf(conditions...)
		for range r.IntN(4) {
			from, to := r.IntN(len(conditions)), r.IntN(len(conditions))
			if from != to {
				s.Reports[from].Missed = append(s.Reports[from].Missed, s.Members[to].ID)
			}
		}
		had := map[string]bool{}
		for master, ok := "a", true; ok; master, ok = s.Successor(master) {
			require.False(t, had[master], "%+v", s)
			had[master] = true
		}
	}
}

func TestTenure_givesWayAtOnceOnlyOnAFullDisk(t *testing.T) {
	now := time.Unix(1, 0)
	for condition, atOnce := range map[Condition]bool{fullDisk: true, lowOnSpace: false} {
		tenure := Tenure{Patience: Patience(time.Second)}
		s := surveyOf(condition, healthy, healthy)
		_, ok := tenure.Observe(s, "a", now)
		require.Equal(t, atOnce, ok)
		_, ok = tenure.Observe(s, "a", now.Add(Tick))
		require.False(t, ok, "an attempt holds up writes")
	}
}

func TestHealthCheck_keepsAMemberMarginalForAWhileAfterItsTrouble(t *testing.T) {
	now := time.Unix(1, 0)
	for _, s := range []Symptoms{{Full: true}, {Lacks: 1}, {SlowSyncs: true}, {WrongClock: true}} {
		var h HealthCheck
		require.Equal(t, Marginal, h.Observe(Symptoms{NearlyLow: true}, now).Health)
		require.Equal(t, Healthy, h.Observe(Symptoms{}, now).Health)
		require.Equal(t, Unhealthy, h.Observe(s, now).Health)
		require.NotEmpty(t, s.Trouble())
		require.Equal(t, Marginal, h.Observe(Symptoms{}, now.Add(probation-Tick)).Health)
		require.Equal(t, Healthy, h.Observe(Symptoms{}, now.Add(probation)).Health)
	}
}
