package matchingtest

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func UniqueSpec(payload string, mode v1.Unique_Mode) *v1.TaskSpec {
	t := Spec(payload)
	t.Unique = &v1.Unique{Value: "v", Mode: mode}
	return t
}

// InEachMode runs a test for the modes in which the newest content wins.
func InEachMode(t *testing.T, test func(f *Fixture, version func(payload string) *v1.TaskSpec)) {
	for _, mode := range []v1.Unique_Mode{v1.Unique_MODE_REPLACE, v1.Unique_MODE_DEBOUNCE, v1.Unique_MODE_RUN_AGAIN} {
		t.Run(mode.String(), func(t *testing.T) {
			WithEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *Fixture) {
				test(f, func(payload string) *v1.TaskSpec {
					s := UniqueSpec(payload, mode)
					if mode == v1.Unique_MODE_DEBOUNCE {
						s.Unique.Debounce = durationpb.New(time.Second)
					}
					return s
				})
			})
		})
	}
}
