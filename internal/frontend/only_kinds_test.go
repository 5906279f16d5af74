package frontend_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

func TestPollTasks_refusesOnlyKindsThatItCannotHonour(t *testing.T) {
	for name, c := range map[string]struct {
		level feature.Level
		kinds []string
		want  string
	}{
		"a list":          {feature.Newest, []string{"k"}, ""},
		"below the level": {feature.Base, []string{"k"}, reason.FeatureNotEnabled},
		"no kinds":        {feature.Newest, nil, reason.InvalidKind},
		"too many":        {feature.Newest, slices.Repeat([]string{"k"}, api.MaxPollKinds+1), reason.InvalidKind},
		"too long":        {feature.Newest, []string{strings.Repeat("k", api.MaxPollKindBytes+1)}, reason.InvalidKind},
	} {
		f := frontendAt(t, &recorder{}, c.level)
		_, err := f.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "q", Wait: &durationpb.Duration{}, Kinds: c.kinds, OnlyKinds: true})
		assert.Equal(t, c.want, reason.Of(err), name)
		_, err = f.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "q", Wait: &durationpb.Duration{}, Kinds: c.kinds})
		assert.NoError(t, err, "%s: kinds that only inform are never refused", name)
	}
}
