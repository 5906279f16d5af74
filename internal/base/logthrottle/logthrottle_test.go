package logthrottle

import (
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestLogger_aFloodIsCountedAndHidesNoOtherLine(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var out strings.Builder
		logger := New(slog.New(slog.NewTextHandler(&out, nil)))
		for range 2 {
			for i := range 100 {
				logger.With("i", i).Warn("flood " + strconv.Itoa(i))
			}
			logger.Warn("other")
			time.Sleep(period)
		}
		for text, want := range map[string]int{"flood": 2 * burst, "other": 2, "skipped=90": 1} {
			require.Equal(t, want, strings.Count(out.String(), text), text)
		}
	})
}
