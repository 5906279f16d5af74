package engine

import "testing"

func TestClaim_neverDoBothYieldAndOfTwoThatServeOneDoes(t *testing.T) {
	first := RecoveredGroup("g", "x")
	var claims []Claim
	for _, group := range []string{"g", first, RecoveredGroup("g", "y"), RecoveredGroup(first, "a")} {
		for bits := range 4 {
			claims = append(claims, Claim{Group: group, Serving: bits&1 != 0, Alone: bits&2 != 0})
		}
	}
	for _, a := range claims {
		for _, b := range claims {
			one, other := a.YieldsTo(b), b.YieldsTo(a)
			if both := a.Group != b.Group && a.Serving && b.Serving; one && other || both && !one && !other {
				t.Errorf("%+v yields: %v; %+v yields: %v", a, one, b, other)
			}
		}
	}
}

func TestClaim_whoYields(t *testing.T) {
	recovered := RecoveredGroup("g", "x")
	for name, c := range map[string]struct {
		own, other Claim
		want       bool
	}{
		"a recovered member that finds the majority alive": {Claim{recovered, true, true}, Claim{"g", true, false}, true},
		"a former member that returns":                     {Claim{"g", false, false}, Claim{recovered, true, true}, true},
		"former members after a completed recovery":        {Claim{"g", true, false}, Claim{recovered, true, false}, true},
		"not a completed recovery that starts second":      {Claim{recovered, false, false}, Claim{"g", true, false}, false},
		"not an empty member":                              {Claim{}, Claim{RecoveredGroup("", "x"), true, true}, false},
		"not a member of an unrelated group":               {Claim{"h", false, false}, Claim{recovered, true, true}, false},
	} {
		if got := c.own.YieldsTo(c.other); got != c.want {
			t.Errorf("%s: yields is %v", name, got)
		}
	}
}
