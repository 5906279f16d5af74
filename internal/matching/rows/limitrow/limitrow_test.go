package limitrow

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestPad_keepsARowAtOneSizeWhileItIsUsed(t *testing.T) {
	meter := &v1.StoredLimit_Meter{Name: "tokens", Per: 6e10}
	s := &v1.StoredLimit{Limit: &v1.Limit{Name: "provider", Config: &v1.LimitConfig{Rates: make([]*v1.LimitRate, 1)}}, Meters: []*v1.StoredLimit_Meter{meter}}
	pad(s, 0)
	size := proto.Size(s)
	for slot := range int64(110) {
		meter.Amounts = append(meter.Amounts, 1)
		meter.Lasts = append(meter.Lasts, 600*slot)
		pad(s, size)
		require.Equal(t, size, proto.Size(s))
	}
}
