package tier

import "testing"

func TestKinds_runInTheirStages(t *testing.T) {
	type stages struct{ test, race, noRace, verify bool }
	for kind, want := range map[Kind]stages{
		CI:     {race: true, noRace: true, verify: true},
		Verify: {verify: true},
		NoRace: {test: true, noRace: true, verify: true},
	} {
		got := stages{kind.runsIn("test", false), kind.runsIn("ci", true), kind.runsIn("ci", false), kind.runsIn("verify", false)}
		if got != want {
			t.Errorf("%s may run in %+v, want %+v", kind, got, want)
		}
		if kind.runsIn("", false) != want.noRace {
			t.Errorf("a plain go test differs from make ci about %s", kind)
		}
	}
}
