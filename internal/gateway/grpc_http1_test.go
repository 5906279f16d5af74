package gateway

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestGRPCTimeout_isReadOrIgnored(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"5n": 5, "5u": 5 * time.Microsecond, "29999m": 29999 * time.Millisecond, "5S": 5 * time.Second, "5M": 5 * time.Minute, "5H": 5 * time.Hour,
		"": 0, "S": 0, "5": 0, "5s": 0, "-5S": 0, "123456789n": 0, "99999999H": 0,
	} {
		got, ok := grpcTimeout(text)
		require.Equal(t, want, got, text)
		require.Equal(t, want != 0, ok, text)
	}
}
