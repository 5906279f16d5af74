package matching_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

func TestLeaseTokens_cannotBeDerivedFromEarlierOnes(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.Add("q", matchingtest.Spec("a"), matchingtest.Spec("b"), matchingtest.Spec("c"))
	var tokens [3]routing.Token
	for i := range tokens {
		tokens[i], _ = routing.ParseToken(f.Poll("q", 1, time.Minute, time.Hour)[0].GetLeaseToken())
	}
	forged := tokens[2]
	forged.Nonce = 2*tokens[1].Nonce - tokens[0].Nonce
	require.Equal(t, []string{reason.LeaseLost}, f.Complete("q", &v1.LeasedTask{LeaseToken: forged.Append(nil)}))
	require.Equal(t, []string{""}, f.Complete("q", &v1.LeasedTask{LeaseToken: tokens[2].Append(nil)}))
}
