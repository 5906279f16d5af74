package audit

import (
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestLog_floodOfRefusalsIsBoundedAndHidesNoChange(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, err := New("", slog.New(slog.DiscardHandler))
		require.NoError(t, err)
		l.Record(access.Everybody, netip.IPv6Loopback(), "CallFunction", &v1.CallFunctionRequest{Function: "f", Args: []byte("secret")}, nil)
		refused := reason.New(codes.Unauthenticated, reason.Unauthenticated, nil, "no")
		for range kept/refusalsPerSecond + 1 {
			time.Sleep(time.Second)
			for range refusalsPerSecond + 3 {
				l.Record(nil, netip.IPv6Loopback(), "AddTasks", &v1.AddTasksRequest{Queue: "q", Tasks: []*v1.TaskSpec{{Kind: "secret"}}}, refused)
			}
		}
		all := l.Last(0)
		require.Len(t, all, 1+kept)
		require.Equal(t, `{"function":"f"}`, all[0].Request)
		require.Equal(t, `{"queue":"q"}`, all[1].Request)
		require.EqualValues(t, 3, l.Last(refusalsPerSecond)[0].Skipped)
	})
}
