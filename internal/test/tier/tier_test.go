package tier

import "testing"

func TestKinds_runInTheirStages(t *testing.T) {
	type stages struct{ test, race, process, deep bool }
	for kind, want := range map[Kind]stages{
		Slow:       {test: true, race: true, process: true, deep: true},
		Sequential: {test: true, process: true, deep: true},
		Simulation: {process: true, deep: true},
		CI:         {race: true, process: true, deep: true},
		Process:    {process: true, deep: true},
		Verify:     {deep: true},
	} {
		got := stages{kind.runsIn("test", false), kind.runsIn("ci", true), kind.runsIn("ci", false), kind.runsIn("verify", false)}
		if got != want {
			t.Errorf("%s may run in %+v, want %+v", kind, got, want)
		}
		if kind.runsIn("", false) != want.process {
			t.Errorf("a plain go test differs from make ci about %s", kind)
		}
	}
}
