package audit

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestCheckAlerts_wantsBothChannelsToTellOfBothEnds(t *testing.T) {
	minute := func(n time.Duration) time.Time { return time.Unix(1, 0).Add(n * time.Minute) }
	incident := Incident{"clock", "n1", Period{minute(1), minute(8)}, map[Channel][]string{Webhook: {"wrong"}, Prometheus: {"Wrong"}}}
	prometheus := Alert{Prometheus, "Wrong", "n1", minute(3), minute(9)}
	for name, c := range map[string]struct {
		webhook Alert
		want    []Harm
	}{
		"in time":               {Alert{Webhook, "wrong", "n1", minute(2), minute(10)}, nil},
		"too late":              {Alert{Webhook, "wrong", "n1", minute(7), minute(10)}, []Harm{NotAnnounced}},
		"about another machine": {Alert{Webhook, "wrong", "n2", minute(2), minute(10)}, []Harm{NotAnnounced}},
		"about another problem": {Alert{Webhook, "other", "n1", minute(2), minute(10)}, []Harm{NotAnnounced}},
		"left from before":      {Alert{Webhook, "wrong", "n1", minute(0), minute(10)}, []Harm{NotAnnounced}},
		"never resolved":        {Alert{Webhook, "wrong", "n1", minute(2), time.Time{}}, []Harm{NotResolved}},
		"resolved too late":     {Alert{Webhook, "wrong", "n1", minute(2), minute(14)}, []Harm{NotResolved}},
		"resolved too early":    {Alert{Webhook, "wrong", "n1", minute(2), minute(4)}, []Harm{ResolvedEarly}},
	} {
		var r Report
		r.CheckAlerts([]Incident{incident}, []Alert{prometheus, c.webhook}, false)
		assert.Equal(t, c.want, slices.Collect(maps.Keys(r.Harms)), name)
	}
}

func TestCheckAlerts_wantsSilenceWithoutFaults(t *testing.T) {
	var r Report
	r.CheckAlerts(nil, nil, true)
	assert.Empty(t, r.Harms)
	r.CheckAlerts(nil, []Alert{{Channel: Prometheus, Name: "Down"}}, true)
	assert.Len(t, r.Harms[FalseAlarm], 1)
}
