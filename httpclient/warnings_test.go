package httpclient

import (
	"log"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/internal/base/advice"
	"github.com/switchyard-dev/switchyard/retry"
)

func TestNew_warnsOfWhatPartialSettingsTurnOff(t *testing.T) {
	blind := DefaultBalance()
	blind.Accrual = nil
	once := retry.DefaultPolicy()
	once.Retry = nil
	turns := DefaultBalance()
	turns.Policy = balance.RoundRobin{}
	turns.Load = balance.PeakEWMA
	for name, c := range map[string]struct {
		config Config
		want   string
	}{
		"defaults":         {},
		"off on purpose":   {Config{Balance: &blind, Policy: &once}, ""},
		"complete":         {Config{Balance: &balance.Config{Accrual: balance.DefaultFailureAccrual(), FailFast: &balance.FailFast{}}}, ""},
		"only a metric":    {Config{Balance: &balance.Config{Load: balance.PeakEWMA}}, "health checks Accrual and FailFast"},
		"unused metric":    {Config{Balance: &turns}, "Load has no effect"},
		"only a timeout":   {Config{Policy: &retry.Policy{PerAttempt: time.Second}}, "turns off retries (Retry), requeues"},
		"a method's rules": {Config{Methods: map[string]Method{"/": {Policy: &retry.Policy{Retry: retry.Retries(1)}}}}, "turns off requeues"},
	} {
		t.Run(name, func(t *testing.T) {
			var logged strings.Builder
			log.SetOutput(&logged)
			defer log.SetOutput(os.Stderr)
			advice.Forget()
			openTransport(t, c.config)
			openTransport(t, c.config)
			if c.want == "" {
				require.Empty(t, logged.String())
			} else {
				require.Equal(t, 1, strings.Count(logged.String(), c.want), logged.String())
			}
		})
	}
}
