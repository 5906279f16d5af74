package membership

import (
	"testing"

	"github.com/stretchr/testify/require"
)

const oldSecret, newSecret = "the secret until today", "the secret from now on"

func secrets(own string, others ...string) func(*Options) {
	return func(o *Options) {
		o.Secret = own
		o.OtherSecrets = others
	}
}

func TestSecret_nodesAtNeighbouringStepsOfARotationMeet(t *testing.T) {
	steps := []func(*Options){secrets(oldSecret), secrets(oldSecret, newSecret), secrets(newSecret, oldSecret), secrets(newSecret)}
	for i := range len(steps) - 1 {
		a := mustStart(t, "a", nil, steps[i])
		b := mustStart(t, "b", list(a), steps[i+1])
		sees(t, a, "a", "b")
		sees(t, b, "a", "b")
	}
}

func TestSecret_aNodeThatIsKeptOutSaysWhy(t *testing.T) {
	for name, own := range map[string]func(*Options){"another": secrets(newSecret), "a step too far": secrets(newSecret, oldSecret), "none": secrets("")} {
		t.Run(name, func(t *testing.T) {
			a := mustStart(t, "a", nil, secrets(oldSecret))
			x := mustStart(t, "x", list(a), own)
			var refused *RefusedError
			require.ErrorAs(t, x.Refusal(), &refused)
			require.Equal(t, WrongSecret, refused.Cause)
			require.ErrorContains(t, refused, a.Address())
			require.NotContains(t, refused.Error(), newSecret)
		})
	}
}

func TestSecret_aSeedWithAnotherKeepsNobodyOut(t *testing.T) {
	a := mustStart(t, "a", nil, secrets(oldSecret))
	x := mustStart(t, "x", nil, secrets(newSecret))
	b := mustStart(t, "b", list(x, a), secrets(oldSecret))
	require.True(t, isClosed(b.Joined()))
	require.NoError(t, b.Refusal())
}
