package feature_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/test/baseline"
)

// Nodes of a release claim all of its level. A level is one line here, so a feature that joins it later is a change.
func TestBaseline_releasedLevelsAreClosed(t *testing.T) {
	var lines []string
	for level := feature.First; level <= feature.Newest; level++ {
		words := []string{fmt.Sprint(level)}
		for _, f := range feature.All {
			if f.Level == level {
				words = append(words, f.Name)
			}
		}
		slices.Sort(words[1:])
		lines = append(lines, strings.Join(words, " "))
	}
	baseline.Check(t, "levels", lines)
}
