package backupcmd

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/switchyard-dev/switchyard/internal/cluster/backup"
)

func TestQueueLossText_givesAPlainNumberOnlyIfItIsExact(t *testing.T) {
	for want, q := range map[string]backup.QueueLoss{
		"salvaged, 1,018 lost":                         {Tasks: 1018, AtMost: 1018},
		"salvaged, between 488 and 1,023 lost":         {Tasks: 488, AtMost: 1023},
		"salvaged, an unknown number lost (up to 535)": {AtMost: 535},
	} {
		assert.Contains(t, queueLossText(&q), want)
	}
}
