package workcmd

import (
	"runtime"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

// The runtime derives GOMAXPROCS from the cgroup's CPU limit.
func TestWork_runsAsManyCommandsAsItMayUseCPUs(t *testing.T) {
	limit := runtime.NumCPU() + 1
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(limit))
	assert.Equal(t, strconv.Itoa(limit), NewWorkCommand(&cli.App{}).Flag("concurrency").DefValue)
}

func TestParseQueues(t *testing.T) {
	queues, err := parseQueues("a=3,b", false)
	assert.NoError(t, err)
	assert.Equal(t, []switchyard.WorkerQueue{{Name: "a", Weight: 3}, {Name: "b"}}, queues)
	for arg, want := range map[string]string{
		"a=0,b": "at least 1", "a=,b": "at least 1", "a,": "lacks the name", "a,a": "named twice", "a=2,b": "not both", "a": "several queues",
	} {
		_, err := parseQueues(arg, true)
		assert.ErrorContains(t, err, want, arg)
	}
}

func TestParseFraction(t *testing.T) {
	for text, want := range map[string]float64{"0.4": 0.4, "40%": 0.4, "2/5": 0.4, "0": 0, "5/5": 1, "-": switchyard.UnknownFraction} {
		got, ok := parseFraction(text)
		assert.True(t, ok, text)
		assert.Equal(t, want, got, text)
	}
	for _, text := range []string{"", "40", "-1", "NaN", "0/0", "inf/inf", "6/5", "half"} {
		_, ok := parseFraction(text)
		assert.False(t, ok, text)
	}
}

func TestAttemptError_hasNoTypeUnlessItIsGivenOne(t *testing.T) {
	parts := switchyard.FailureOf(switchyard.NotRetryable(&attemptError{text: "exit status 1"}))
	assert.Empty(t, parts.Type)
	assert.Equal(t, "exit status 1", parts.Message)
}
