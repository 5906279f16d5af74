package transport

import (
	"context"
	"io"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestTokenSource_renewsEarlyAndOutlastsFailures(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var failure error
		calls := 0
		cache := NewTokenCache(func(context.Context) (string, time.Time, error) {
			calls++
			return strconv.Itoa(calls), time.Now().Add(time.Hour), failure
		})
		for _, step := range []struct {
			minutes time.Duration
			failure error
			want    string
		}{{0, nil, "1"}, {29, nil, "1"}, {2, nil, "2"}, {31, io.EOF, "2"}, {0, io.EOF, "2"}, {30, io.EOF, reason.NotReady}, {1, nil, "5"}} {
			time.Sleep(step.minutes * time.Minute)
			failure = step.failure
			token, err := cache.Get(t.Context())
			require.Equal(t, step.want, token+reason.Of(err))
		}
	})
}
