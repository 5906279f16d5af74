package stepkey

import (
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
)

func TestKey_isAUUIDOfVersion5(t *testing.T) {
	task := uuid.MustParse("01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10")
	require.Equal(t, uuid.NewSHA1(task, []byte("3:charge")).String(), Key(task, 3, "charge"))
}

func FuzzParse_reversesString(f *testing.F) {
	f.Add("approve 0", "approve 0")
	f.Add("a.b/ü?", "reject")
	f.Fuzz(func(t *testing.T, identity, signal string) {
		a := Address{Key([16]byte{1}, 0, identity), identity, signal}
		parsed, ok := Parse(a.String())
		require.Equal(t, identity != "" && signal != "", ok)
		if ok {
			require.Equal(t, a, parsed)
			require.Regexp(t, `^[\w.-]+$`, a.String())
		}
	})
}

func TestParse_refusesOtherText(t *testing.T) {
	key := Key([16]byte{1}, 0, "a")
	for _, text := range []string{"", "approve 0", key, key + ".", key + ".YQ==", key + ".YQ.YQ.YQ", key[1:] + ".YQ"} {
		_, ok := Parse(text)
		require.False(t, ok, text)
	}
}
