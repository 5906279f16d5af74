//go:build linux

package main

import (
	"testing"

	"github.com/stretchr/testify/assert"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

func TestRollingUpgrade_exercisesEveryFeature(t *testing.T) {
	for _, f := range feature.All {
		assert.NotEmpty(t, exercises[f.Name], "add an exercise for %s to exercises.go", f.Name)
	}
	for name, all := range exercises {
		_, exists := feature.Named(name)
		assert.True(t, exists, "%s is not in feature.All, so its exercises never run", name)
		for _, e := range all {
			assert.True(t, e.begin != nil || e.omitted != "", "an exercise of %s does nothing, and does not say why", name)
		}
	}
}

func TestMatch_comparesTheNamedFieldsAndWholeLists(t *testing.T) {
	answer := &v1.PollTasksResponse{Tasks: []*v1.LeasedTask{{Id: "a", Kind: "mail"}, {Id: "b"}}}
	for want, matches := range map[string]bool{
		`"tasks":[{"id":"a"},{"id":"b"}]`: true,
		`"tasks":[{},{"kind":null}]`:      true,
		`"tasks":[{"id":"b"},{"id":"a"}]`: false,
		`"tasks":[{"id":"a"}]`:            false,
		`"tasks":null`:                    false,
		`"completed":{}`:                  false,
		`not JSON`:                        false,
	} {
		assert.Equal(t, matches, match(answer, want) == nil, want)
	}
}
