package cli

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestQuota_isShownInAFormThatMeansTheSame(t *testing.T) {
	for typed, shown := range map[string]string{
		"1200/m": "1200/m", "600000 / min": "600k/m", "1.1M/day": "1100k/d", "2G/168h": "2G/7d", "2.5/90s": "2.5/90s", "1_000/1.5s": "1k/1.5s",
	} {
		rate, err := ParseQuota("r", typed)
		require.NoError(t, err)
		assert.Equal(t, shown, QuotaText(rate))
	}
}

func TestQuota_isRefusedIfItIsUnclearOrOutOfRange(t *testing.T) {
	for _, typed := range []string{"", "1200", "1200/", "/m", "k/m", "1m/m", "0/m", "-5/m", "inf/m", "5/ms", "5/32d", "5/month", "1/m,b=2/m"} {
		_, err := ParseQuota("r", typed)
		assert.Error(t, err, typed)
	}
}
