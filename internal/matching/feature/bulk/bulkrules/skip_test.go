package bulkrules

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func TestPlan_saysWhyItSkipsATask(t *testing.T) {
	type state = rows.StoredTask
	var (
		ready     = rows.Found{}
		delayed   = rows.Found{StoredTask: state{State: rows.StoredScheduled, At: 100}}
		expiring  = rows.Found{Body: rows.Body{ExpiresAt: 50}}
		leased    = rows.Found{StoredTask: state{State: rows.StoredLeased, Attempt: 1}}
		held      = rows.Found{StoredTask: state{State: rows.StoredHeld, Held: rows.Held{Reasons: rows.HeldByDependency}}}
		dead      = rows.Found{StoredTask: state{State: rows.StoredDead, Cause: rows.Cause{Kind: rows.CauseFailed}}, LastError: api.DependencyFailed}
		dependent = rows.Found{StoredTask: state{State: rows.StoredDead, Cause: rows.Cause{Kind: rows.CauseDependency}}}
		letter    = rows.Found{Body: rows.Body{Headers: []rows.Header{{Key: api.HeaderDeadLetter, Value: "true"}}}}
		byText    = search.Filter{Error: api.DependencyFailed}
	)
	for name, c := range map[string]struct {
		plan Plan
		task rows.Found
		want Skip
	}{
		"cancel leased":              {Plan{Action: Cancel}, leased, NoSkip},
		"drop leased":                {Plan{Action: Drop}, leased, SkipLeased},
		"drop all":                   {Plan{Action: Drop}, letter, NoSkip},
		"drop ready":                 {Plan{Action: Drop, Filter: search.Filter{States: 1 << search.Ready}}, letter, SkipDeadLetter},
		"release ready":              {Plan{Action: Release}, ready, SkipNotLeased},
		"redrive ready":              {Plan{Action: Redrive}, ready, SkipNotDead},
		"redrive letter":             {Plan{Action: Redrive}, letter, SkipDeadLetter},
		"run delayed":                {Plan{Action: RunNow}, delayed, NoSkip},
		"run ready":                  {Plan{Action: RunNow}, ready, SkipNotDelayed},
		"run dead":                   {Plan{Action: RunNow}, dead, SkipDead},
		"delay less":                 {Plan{Action: Delay, At: 99}, delayed, SkipStartsLater},
		"delay past the deadline":    {Plan{Action: Delay, At: 50}, expiring, SkipWouldExpire},
		"default priority":           {Plan{Action: SetPriority, Priority: rows.DefaultPriority}, ready, SkipSamePriority},
		"move sticky":                {Plan{Action: Move, Sticky: true}, ready, SkipSticky},
		"move held":                  {Plan{Action: Move}, held, SkipLinked},
		"move past the time to live": {Plan{Action: Move, TimeToLive: 100}, delayed, SkipWouldExpire},
		"move dead":                  {Plan{Action: Move}, dead, NoSkip},
		"move dependent":             {Plan{Action: Move}, dependent, SkipDependencyFailed},
		"dependent by field":         {Plan{Action: Move, FailedDependents: new(true)}, dependent, NoSkip},
		"dependent by id":            {Plan{Action: Move, IDs: []routing.TaskID{{}}}, dependent, NoSkip},
		"dependent by text":          {Plan{Action: Move, Filter: byText}, dependent, NoSkip},
		"the field beats the text":   {Plan{Action: Move, Filter: byText, FailedDependents: new(false)}, dependent, SkipDependencyFailed},
	} {
		require.Equal(t, c.want, c.plan.skip(&c.task), name)
	}
}
