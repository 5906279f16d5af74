package switchyard

import (
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
)

func TestClient_errorsNameTheOutageAndPromiseOnlyWhatIsKnown(t *testing.T) {
	lost := sentinel(reason.NoMajority, "start n2")
	for want, c := range map[string]struct {
		tries []error
		opts  []DialOption
	}{
		reason.DeadlineExceeded: {[]error{lost, status.Error(codes.DeadlineExceeded, "no connection")}, nil},
		reason.NoMajority:       {[]error{lost}, []DialOption{WithFailOnOutage()}},
		reason.OutcomeUnknown:   {[]error{sentinel(reason.OutcomeUnknown, "lost"), lost}, []DialOption{WithFailOnOutage()}},
	} {
		var n atomic.Int32
		client := dialFake(t, startFake(t, func(f *fakeServer) {
			f.before = func(string, any) error { return c.tries[int(n.Add(1)-1)%len(c.tries)] }
		}), c.opts...)
		_, one := client.Add(t.Context(), "q", Task{Kind: "k"})
		_, many := client.AddMany(t.Context(), "q", []Task{{Kind: "k"}})
		for _, err := range []error{one, many, client.Queues().Delete(t.Context(), "q", false)} {
			if Reason(err) != want || !strings.Contains(err.Error(), "start n2 (NO_MAJORITY)") {
				t.Errorf("want %s, got %v", want, err)
			}
		}
	}
}
