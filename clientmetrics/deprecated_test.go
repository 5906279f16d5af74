package clientmetrics

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/balance"
)

func TestMetrics_convictedCountsTheEjected(t *testing.T) {
	var r balance.Registry
	b, err := balance.New(balance.Config{Name: "shop", Registry: &r, Accrual: balance.ConsecutiveFailures(1, balance.ConstantEjectionTime(time.Hour))})
	require.NoError(t, err)
	defer b.Close()
	require.NoError(t, b.Update([]balance.Endpoint{{Address: "a"}, {Address: "b"}}))
	pick, err := b.Pick()
	require.NoError(t, err)
	pick.Done(balance.Failure)
	require.NoError(t, testutil.CollectAndCompare(New("c", &r), strings.NewReader(`
# HELP switchyard_client_balancer_convicted Deprecated: the former name of switchyard_client_balancer_ejected.
# TYPE switchyard_client_balancer_convicted gauge
switchyard_client_balancer_convicted{balancer="shop",client="c",policy="p2c"} 1
`), "switchyard_client_balancer_convicted"))
}
