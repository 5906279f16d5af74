package finding

import (
	"math"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// declared returns the values of the constants of a type in finding.go.
func declared(t *testing.T, kind string) (values []string) {
	source, err := os.ReadFile("finding.go")
	require.NoError(t, err)
	for _, m := range regexp.MustCompile(kind+` = "(\w+)"`).FindAllStringSubmatch(string(source), -1) {
		require.NotContains(t, values, m[1])
		values = append(values, m[1])
	}
	require.NotEmpty(t, values)
	return values
}

func TestText_isOneClauseForEveryCause(t *testing.T) {
	full := Finding{Tasks: 2, Workers: 2, Total: 3, Rate: 1, Baseline: 2, Share: 0.5, Time: time.Minute, Usual: time.Second, Queue: "q", Task: "t", Name: "n"}
	for _, cause := range declared(t, "Cause") {
		for _, f := range []Finding{{}, full} {
			f.Cause = Cause(cause)
			require.NotRegexp(t, `^$|_|%!|;|\.$|\. `, f.Text(), cause)
		}
	}
}

func TestText_hasTheNumbers(t *testing.T) {
	for _, c := range []struct {
		finding Finding
		parts   []string
	}{
		{Finding{Cause: WorkersGone, Workers: 15, Total: 25}, []string{"15", "25"}},
		{Finding{Cause: AttemptsFailing, Share: 0.254}, []string{"25%"}},
		{Finding{Cause: RateLimit, Queue: "mail", Rate: 0.125}, []string{`"mail"`, "0.125/s"}},
		{Finding{Cause: MoreAdded, Rate: 500.4, Baseline: 0.05}, []string{"500/s", "3/min"}},
		{Finding{Cause: TasksAhead, Tasks: 12000, About: true, AtLeast: true}, []string{"about 12,000"}},
		{Finding{Cause: TasksOutgoing, Tasks: 1000, AtLeast: true}, []string{"at least 1,000"}},
		{Finding{Cause: Overdue, Time: 48400 * time.Millisecond, Usual: 1234 * time.Microsecond}, []string{"48s", "1ms"}},
		{Finding{Cause: KeyConcurrency, Name: "a\x1b[2J"}, []string{`"a\x1b[2J"`}},
	} {
		for _, part := range c.parts {
			require.Contains(t, c.finding.Text(), part)
		}
	}
}

func TestSummary_joinsFindings(t *testing.T) {
	parent, paused, full := Finding{Cause: Dependencies, Tasks: 1, Task: "p"}, Finding{Cause: Paused, Queue: "q", Nested: true}, Finding{Cause: FullDropping}
	require.Equal(t, parent.Text()+", which is held up because "+paused.Text()+"; "+full.Text(), Summary([]Finding{parent, paused, full}))
}

func TestAdvice_existsForEveryAction(t *testing.T) {
	for _, action := range declared(t, "Action") {
		a := Remedy{Action: Action(action), Task: "t", Value: 2}.Advice("", "q")
		require.NotRegexp(t, `^$|_|%!`, a.Text, action)
		if strings.Contains(a.Command, "queue update") || strings.Contains(a.Command, "--release") || strings.Contains(a.Command, "task cancel") {
			require.NotEmpty(t, a.Caution, action)
		}
	}
}

func TestAdvice_commands(t *testing.T) {
	for want, r := range map[string]Remedy{
		"queue resume q":                           {Action: Resume},
		"queue redrive other p":                    {Action: Redrive, Queue: "other", Task: "p"},
		"operation get q m --wait":                 {Action: AwaitMove, Operation: "m"},
		"queue update q --concurrency 2147483647":  {Action: RaiseConcurrency, Value: math.MaxInt32},
		"task update q --release --silent-for 42s": {Action: ReleaseUnheard, Time: 42900 * time.Millisecond},
		"task update q t --move-to QUEUE":          {Action: SendBack, Task: "t"},
		"work q -- PROGRAM":                        {Action: StartWorker},
	} {
		require.Equal(t, "switchyard "+want, r.Advice("default", "q").Command)
	}
}

func TestAdvice_isSafeToPaste(t *testing.T) {
	a := Remedy{Action: RaiseKeyOverride, Key: "a'; rm -rf $HOME", Value: 1}.Advice("shop", "-q")
	require.Equal(t, `switchyard queue update --key-override 'a'\''; rm -rf $HOME=1' --namespace shop -- -q`, a.Command)
}
