package clientmetrics

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/balance"
)

func TestLabels_mayBeInvalidUTF8(t *testing.T) {
	var balancers balance.Registry
	b, err := balance.New(balance.Config{Name: "\xff", Registry: &balancers})
	require.NoError(t, err)
	defer b.Close()
	require.NoError(t, b.Update([]balance.Endpoint{{Address: "\xfe"}, {Address: "\xff"}}))
	m := New("\xff", &balancers, WithEndpoints())
	m.Method("/\xff")
	r := prometheus.NewPedanticRegistry()
	require.NoError(t, r.Register(m))
	_, err = r.Gather()
	require.NoError(t, err)
}
